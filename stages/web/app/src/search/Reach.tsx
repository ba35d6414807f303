// A search that takes long: how far back it has looked, stopping it, and going on from there.

import { createSignal, type JSX, Show } from "solid-js";
import { type Search, searchPlan, searchSoFar } from "../api/search";
import type { SearchProgress } from "../api/types";
import { Time } from "../ui/parts";
import { createPlannedLoad, type PlannedLoad } from "./PlanNote";
import { joined, stopped } from "./rounds";

export interface SearchLoad extends PlannedLoad<SearchProgress> {
  /** How far back it has looked, unless it has searched all, or its answer is still that of another question. */
  searchedSince: () => string | undefined;
  /** Ends the running request, and keeps what it has found. */
  stop: () => void;
  /** Searches the rest of the range, and adds its traces. */
  goOn: () => void;
}

export function createSearch(question: () => Search): SearchLoad {
  const [isReporting, setReporting] = createSignal(false);
  let toContinue: SearchProgress | undefined;
  let stopping = new AbortController();

  const load = createPlannedLoad<Search, SearchProgress>(
    question,
    async (asked, signal, report) => {
      const earlier = toContinue;
      toContinue = undefined;
      stopping = new AbortController();
      const stop = stopping.signal;

      // The latest result that says how far it has looked.
      let latest: SearchProgress | undefined = earlier && { ...earlier, done: undefined };
      setReporting(latest !== undefined);
      if (latest) report(latest, 0);

      const watch = (line: SearchProgress, done: number): void => {
        const soFar = joined(earlier, line, asked.limit);
        if (line.searchedSince) latest = soFar;
        report(latest && !line.searchedSince ? latest : soFar, done);
        if (!signal.aborted) setReporting(true);
      };

      try {
        const answer = await searchSoFar(asked, AbortSignal.any([signal, stop]), watch, earlier?.searchedSince);
        return joined(earlier, answer, asked.limit);
      } catch (error) {
        if (!latest) throw error;
        return stopped(latest, stop.aborted ? undefined : (error as Error).message);
      }
    },
    searchPlan,
  );

  const goOn = (): void => {
    toContinue = load.value();
    load.reload();
  };
  const searchedSince = (): string | undefined =>
    isReporting() || !load.loading() ? load.value()?.searchedSince : undefined;
  return { ...load, searchedSince, stop: () => stopping.abort(), goOn };
}

/** Nothing once the whole range is searched. */
export function Reach(props: { load: SearchLoad }): JSX.Element {
  const isRunning = (): boolean => props.load.loading();

  return (
    <Show when={props.load.searchedSince()}>
      {(nanos) => (
        <p class="notice" data-state={isRunning() ? "loading" : "partial"}>
          <b>{isRunning() ? "Searching." : "Incomplete."}</b> Looked back to <Time millis={Number(nanos()) / 1e6} />.{" "}
          <button type="button" class="link" onClick={() => (isRunning() ? props.load.stop() : props.load.goOn())}>
            {isRunning() ? "Stop" : "Search further back"}
          </button>
        </p>
      )}
    </Show>
  );
}
