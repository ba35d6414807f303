// Loads for the range of the page. Owns: that no answer stays on the page for another range, and that an open tab
// repeats no scan.

import { createEffect, createMemo, createSignal, untrack } from "solid-js";
import { chosenRange, type Range, range } from "../address";
import type { Estimated } from "../estimate";
import { createLoad, createRefinedLoad, type Load, type Reads, type RefinedLoad } from "../load";

/** The answer for the previous range stays this long, so that the page does not flicker if the next one is quick. */
const OUTDATED_MS = 1000;

type Fetch<P, T> = (range: Range, params: P, signal: AbortSignal) => Promise<T>;

interface Question<P> {
  range: Range;
  params: P;
  /** What the user has chosen. It stays the same while the range only moves on. */
  choice: string;
}

export interface OfRange {
  /** Whether the answer is still that for the previous range. */
  isStale: () => boolean;
}

function questionOf<P>(params: P): Question<P> {
  return { range: range(), params, choice: JSON.stringify([chosenRange(), params]) };
}

/** The same load, without its answer for a range that the user has left. */
function ofChosenRange<T, L extends Load<T>>(load: L): L & OfRange {
  const answeredRange = createMemo(() => {
    load.value();
    load.error();
    return untrack(chosenRange);
  });
  const isStale = createMemo(() => answeredRange() !== chosenRange());

  const [isLate, setLate] = createSignal(false);
  const isOutdated = createMemo(() => isStale() && isLate());
  createEffect(isStale, (isWaiting) => {
    if (!isWaiting) return;

    const timer = setTimeout(() => setLate(true), OUTDATED_MS);
    return () => {
      clearTimeout(timer);
      setLate(false);
    };
  });

  return {
    ...load,
    isStale,
    value: () => (isOutdated() ? undefined : load.value()),
    error: () => (isOutdated() ? undefined : load.error()),
  };
}

/**
 * Loads at once for other parameters or another choice of range, and after a pause if the range has only moved on.
 * It loads nothing without parameters.
 */
export function createPacedLoad<P, T>(
  reads: Reads,
  params: () => P | undefined,
  fetch: Fetch<P, T>,
): Load<T> & OfRange {
  const load = createLoad(
    () => {
      const asked = params();
      return asked === undefined ? undefined : questionOf<P>(asked);
    },
    ({ range, params }, signal) => fetch(range, params, signal),
    reads,
  );
  return ofChosenRange(load);
}

/** The same for a route that can estimate. Each choice gets one exact scan, and further ones only on request. */
export function createPacedRefinedLoad<P, T extends Estimated>(
  reads: Reads,
  params: () => P,
  fetch: Fetch<NoInfer<P> & { sample: boolean }, T>,
): RefinedLoad<T> {
  let scannedChoice: string | undefined;

  const load = createRefinedLoad<Question<P>, T>(
    () => questionOf(params()),
    ({ range, params, choice }, sample, signal) => {
      if (!sample) scannedChoice = choice;
      return fetch(range, { ...params, sample }, signal);
    },
    ({ choice }) => (choice === scannedChoice ? "onRequest" : "atOnce"),
    reads,
  );
  return ofChosenRange(load);
}
