// Joins the answers of a search that takes several requests: each goes on where the one before has ended.
// Does not own: dividing a range that is too much for one request. The server does that, by a continuation.

import type { Rest } from "../api/search";
import type { FoundTrace, SearchProgress } from "../api/types";

/** What a search has found in all its requests. */
export interface Found extends SearchProgress {
  /** The parameter with which the server searches the range in parts, until all are searched. */
  continuation?: string;
  /** Why its last request has failed. Unlike a warning, that is over once it goes on. */
  failure?: string;
}

/** Which traces a search lists. */
interface Selection {
  order: "newest" | "slowest";
  limit: number;
}

/** Nanoseconds are too large for numbers. */
const startOf = (trace: FoundTrace): bigint => BigInt(trace.startTimeUnixNano ?? 0);
const durationOf = (trace: FoundTrace): bigint => BigInt(trace.durationNanos ?? 0);

export const isUnfinished = (found: Found | undefined): boolean => !!(found?.searchedSince || found?.continuation);

/** The first of some traces, each once. */
function firstOf(traces: FoundTrace[], { order, limit }: Selection): FoundTrace[] {
  // A trace that runs across the end of a request comes twice. The shorter one lacks some of its spans.
  const byId = new Map<string, FoundTrace>();
  for (const trace of traces) {
    const known = byId.get(trace.traceID);
    if (!known || durationOf(trace) > durationOf(known)) byId.set(trace.traceID, trace);
  }

  // As on the server, ties go to the greater id.
  const rankOf = order === "slowest" ? durationOf : startOf;
  const idOf = (trace: FoundTrace): bigint => BigInt(`0x0${trace.traceID}`);
  return [...byId.values()].sort((a, b) => Number(rankOf(b) - rankOf(a) || idOf(b) - idOf(a))).slice(0, limit);
}

/** The traces of earlier requests, with those of the next. `searchedSince` stays only if more traces may follow. */
export function joined(earlier: Found | undefined, next: SearchProgress, selection: Selection): Found {
  const traces = earlier ? firstOf([...earlier.traces, ...next.traces], selection) : next.traces;

  const since = next.searchedSince ?? (next.done ? undefined : earlier?.searchedSince);
  const finalTraces = since === undefined ? [] : traces.filter((trace) => startOf(trace) >= BigInt(since));
  const hasNewest = selection.order === "newest" && finalTraces.length >= selection.limit;
  const isComplete = next.done && (since === undefined || hasNewest);

  const warnings = [...new Set([...(earlier?.warnings ?? []), ...(next.warnings ?? [])])];
  const message = warnings.join("; ") || undefined;
  const searchedSince = isComplete ? undefined : since;
  const continuation = isComplete ? undefined : earlier?.continuation;
  return { ...next, traces, warnings, message, searchedSince, continuation };
}

/** What is left for the next request; none before the first. */
export function restOf(found: Found | undefined): Rest | undefined {
  return isUnfinished(found) ? { end: found?.searchedSince, continuation: found?.continuation } : undefined;
}

/** The answer of a search that ends early. It keeps traces before `searchedSince`; `joined` removes their repeats. */
export function stopped(latest: Found, failure?: string): Found {
  return { ...latest, failure, done: true };
}

/** The answer of a search whose time has run out, or would have. It goes on in the server's parts. */
export function divided(latest: Found | undefined, continuation: string, refusal?: string): Found {
  return { ...stopped(latest ?? { traces: [], metrics: {} }, refusal), continuation };
}
