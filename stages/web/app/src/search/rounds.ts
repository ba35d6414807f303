// Joins the answers of a search that takes several requests: each goes on where the one before has ended.

import type { FoundTrace, SearchProgress } from "../api/types";

/** The server joins its warnings by this. */
const SEPARATOR = "; ";

/** Nanoseconds are too large for numbers. */
const startOf = (trace: FoundTrace): bigint => BigInt(trace.startTimeUnixNano ?? 0);
const endOf = (trace: FoundTrace): bigint => startOf(trace) + BigInt(trace.durationNanos ?? 0);

/** The first warning of a search that has run out of time says just that, which the page shows in its own way. */
function warningsOf({ message, searchedSince, done }: SearchProgress): string[] {
  return message?.split(SEPARATOR).slice(done && searchedSince ? 1 : 0) ?? [];
}

/** The traces of earlier requests, with those of the next. `searchedSince` stays only if more traces may follow. */
export function joined(earlier: SearchProgress | undefined, next: SearchProgress, limit: number): SearchProgress {
  let traces = next.traces;
  if (earlier) {
    // A trace that ran through all the time of a request may come again.
    const known = new Set(earlier.traces.map(({ traceID }) => traceID));
    traces = [...earlier.traces, ...traces.filter(({ traceID }) => !known.has(traceID))];
    traces = traces.sort((a, b) => Number(startOf(b) - startOf(a))).slice(0, limit);
  }

  const since = next.searchedSince ?? (next.done ? undefined : earlier?.searchedSince);
  const hasAll = since !== undefined && traces.filter((trace) => startOf(trace) >= BigInt(since)).length >= limit;
  const warnings = new Set([...(earlier?.message?.split(SEPARATOR) ?? []), ...warningsOf(next)]);

  const message = [...warnings].join(SEPARATOR) || undefined;
  return { ...next, traces, message, searchedSince: hasAll && next.done ? undefined : since };
}

/** The answer of a search that ends early. Older traces are left out, as the search for the rest finds them again. */
export function stopped(latest: SearchProgress, reason?: string): SearchProgress {
  const since = BigInt(latest.searchedSince ?? 0);
  const message = [latest.message, reason].filter(Boolean).join(SEPARATOR) || undefined;
  return { ...latest, traces: latest.traces.filter((trace) => endOf(trace) >= since), message, done: true };
}
