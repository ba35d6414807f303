// Data that a view waits for. Owns: asking again when the question changes, ending the old request, progress,
// and replacing an estimate by the exact answer.

import { batch, createEffect, createMemo, createSignal, on, onCleanup } from "solid-js";
import type { Estimated } from "./estimate";

export interface Load<T> {
  /** The newest answer. While another is on its way, the one before stays, and `loading` is true. */
  value: () => T | undefined;
  error: () => Error | undefined;
  loading: () => boolean;
  reload: () => void;
}

/** Shows an intermediate result, and how much of the work is done, from 0 to 1. */
export type Report<T> = (value: T, done: number) => void;

const [running, setRunning] = createSignal<{ done: number }[]>([]);
const [counts, setCounts] = createSignal(0);

/** How much of all that is being loaded is there, from 0 to 1; nothing if nothing is being loaded. */
export function progress(): number | undefined {
  if (running().length === 0) return undefined;
  return 1 - running().reduce((left, load) => left + 1 - load.done, 0) / counts();
}

/** Loads whenever the question, compared as JSON, changes. Without a question there is no answer. */
export function createLoad<Q, T>(
  question: () => Q | undefined,
  fetch: (question: Q, signal: AbortSignal, report: Report<T>) => Promise<T>,
): Load<T> {
  const [value, setValue] = createSignal<T>();
  const [error, setError] = createSignal<Error>();
  const [loading, setLoading] = createSignal(true);
  const [round, setRound] = createSignal(0);
  const request = createMemo(question, undefined, { equals: (a, b) => JSON.stringify(a) === JSON.stringify(b) });
  const finish = (value: T | undefined, error: Error | undefined): void =>
    batch(() => {
      setValue(() => value);
      setError(error);
      setLoading(false);
    });

  createEffect(
    on([request, round], ([question]) => {
      if (question === undefined) return finish(undefined, undefined);
      const [control, mine] = [new AbortController(), { done: 0 }];
      const leave = (): unknown => setRunning((all) => all.filter((load) => load !== mine));
      const report: Report<T> = (value, done) => {
        mine.done = done;
        setRunning((all) => [...all]);
        setValue(() => value);
        setError(undefined);
      };
      setCounts((count) => (running().length ? count + 1 : 1));
      setRunning((all) => [...all, mine]);
      setLoading(true);
      onCleanup(() => control.abort());
      fetch(question, control.signal, (value, done) => control.signal.aborted || report(value, done))
        .then(
          (value) => control.signal.aborted || finish(value, undefined),
          (error: Error) => control.signal.aborted || finish(undefined, error),
        )
        .finally(leave);
    }),
  );
  return { value, error, loading, reload: () => setRound((count) => count + 1) };
}

/** What has become of the exact answer for an estimate. */
export type Refinement = { state: "running" | "offered" } | { state: "failed"; error: Error };

/** When the exact answer is asked for. */
export type Refining = "atOnce" | "onRequest" | "never";

export interface RefinedLoad<T> extends Load<T> {
  /** Nothing if the answer is exact, or is meant to stay an estimate. */
  refinement: () => Refinement | undefined;
  /** Asks for the exact answer. */
  refine: () => void;
}

/**
 * Loads with `sample`, which is exact where that is quick. If it gives an estimate, that is the answer until the exact
 * one replaces it. If the exact one fails, the estimate stays.
 */
export function createRefinedLoad<Q, T extends Estimated>(
  question: () => Q | undefined,
  fetch: (question: Q, sample: boolean, signal: AbortSignal) => Promise<T>,
  refining: (question: Q, estimate: T) => Refining = () => "atOnce",
): RefinedLoad<T> {
  const [refinement, setRefinement] = createSignal<Refinement>();
  let isRequested = false;

  const load = createLoad<Q, T>(question, async (asked, signal, report) => {
    const wasRequested = isRequested;
    isRequested = false;
    setRefinement(undefined);

    const first = await fetch(asked, true, signal);
    signal.throwIfAborted();
    if (!first.estimate) return first;

    const when = wasRequested ? "atOnce" : refining(asked, first);
    if (when === "onRequest") setRefinement({ state: "offered" });
    if (when !== "atOnce") return first;

    setRefinement({ state: "running" });
    report(first, 0.5);
    try {
      const exact = await fetch(asked, false, signal);
      signal.throwIfAborted();
      setRefinement(undefined);
      return exact;
    } catch (error) {
      signal.throwIfAborted();
      setRefinement({ state: "failed", error: error as Error });
      return first;
    }
  });

  const refine = (): void => {
    isRequested = true;
    load.reload();
  };
  // An estimate answers the current question, so views must not show it as stale.
  const loading = (): boolean => load.loading() && refinement()?.state !== "running";
  return { ...load, loading, refinement, refine };
}

/** Calls `tick` at this interval while the component is mounted, the tab is visible, and nothing is being loaded. */
export function poll(millis: number, tick: () => void): void {
  const timer = setInterval(() => document.hidden || running().length > 0 || tick(), millis);
  onCleanup(() => clearInterval(timer));
}
