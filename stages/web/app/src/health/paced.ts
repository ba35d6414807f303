// Loads that follow a moving time range. Owns: how often they ask, so that an open tab costs the server little, and
// that no answer stays on the page for another range.

import { createEffect, createMemo, createSignal, on, onCleanup } from "solid-js";
import { chosenRange, MINUTE, type Range, range } from "../address";
import type { Estimated } from "../estimate";
import { createLoad, createRefinedLoad, type Load, type RefinedLoad } from "../load";

/** A refresh waits this many times as long as the last answer took: for counts, and for what reads full traces. */
const PAUSES = { counts: 10, traces: 100 };
const PAUSE_MAX = 5 * MINUTE;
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

interface Pace<P> {
  question: () => Question<P>;
  /** Passes an answer on, and sets the pause by how long it took. */
  timed: <T>(answer: Promise<T>, signal: AbortSignal) => Promise<T>;
}

function createPace<P>(reads: keyof typeof PAUSES, params: () => P): Pace<P> {
  let due = 0;
  const question = createMemo(
    () => ({ range: range(), params: params(), choice: JSON.stringify([chosenRange(), params()]) }),
    undefined,
    { equals: (a, b) => a.choice === b.choice && Date.now() < due },
  );

  const timed = <T>(answer: Promise<T>, signal: AbortSignal): Promise<T> => {
    const began = Date.now();
    // A range that moves on must not end a running request.
    due = Infinity;
    return answer.finally(() => {
      if (!signal.aborted) due = Date.now() + Math.min(PAUSES[reads] * (Date.now() - began), PAUSE_MAX);
    });
  };
  return { question, timed };
}

/** The same load, without its answer for a range that the user has left. */
function ofChosenRange<T, L extends Load<T>>(load: L): L & OfRange {
  const [isOutdated, setOutdated] = createSignal(false);
  const [isStale, setStale] = createSignal(false);
  let timer: number | undefined;

  const outdateSoon = (): void => {
    setStale(true);
    timer ??= window.setTimeout(() => setOutdated(true), OUTDATED_MS);
  };
  const keep = (): void => {
    clearTimeout(timer);
    timer = undefined;
    setOutdated(false);
    setStale(false);
  };
  createEffect(on(chosenRange, outdateSoon, { defer: true }));
  createEffect(on([load.value, load.error], keep));
  onCleanup(keep);

  return {
    ...load,
    isStale,
    value: () => (isOutdated() ? undefined : load.value()),
    error: () => (isOutdated() ? undefined : load.error()),
  };
}

/** Loads at once for other parameters or another choice of range, and after a pause if the range has only moved on. */
export function createPacedLoad<P, T>(
  reads: keyof typeof PAUSES,
  params: () => P,
  fetch: Fetch<P, T>,
): Load<T> & OfRange {
  const { question, timed } = createPace(reads, params);
  const load = createLoad(question, ({ range, params }, signal) => timed(fetch(range, params, signal), signal));
  return ofChosenRange(load);
}

/** The same for a route that can estimate. Each choice gets one exact scan, and further ones only on request. */
export function createPacedRefinedLoad<P, T extends Estimated>(
  reads: keyof typeof PAUSES,
  params: () => P,
  fetch: Fetch<NoInfer<P> & { sample: boolean }, T>,
): RefinedLoad<T> {
  const { question, timed } = createPace(reads, params);
  let scannedChoice: string | undefined;

  const load = createRefinedLoad<Question<P>, T>(
    question,
    ({ range, params, choice }, sample, signal) => {
      if (!sample) scannedChoice = choice;
      return timed(fetch(range, { ...params, sample }, signal), signal);
    },
    ({ choice }) => (choice === scannedChoice ? "onRequest" : "atOnce"),
  );
  return ofChosenRange(load);
}
