// Joins the answers of a search that takes several requests: each goes on where the one before has ended.
// The slowest traces may be anywhere, so the server cannot tell how far it got with them. If their time runs out, the
// range is searched in parts, the newest first. So it is for the newest if a wrong clock has stretched all blocks.

import type { Range } from "../address";
import type { FoundTrace, SearchProgress } from "../api/types";

/** Each timeout multiplies the number of parts by this. */
const PARTS_FACTOR = 4;
/** If so small a part times out, its size is not the cause. */
const PARTS_MAX = 64;

/** What a search has found in all its requests. */
export interface Found extends SearchProgress {
  /** Into how many parts the range is divided, until all are searched. */
  parts?: number;
  /** Why its last request has failed. Unlike a warning, that is over once it goes on. */
  failure?: string;
}

/** Which traces a search lists. */
interface Selection {
  order: "newest" | "slowest";
  limit: number;
}

/** The time of a request, in Unix nanoseconds. Without `start`, it begins with the range. */
export interface Part {
  start?: string;
  end: string;
}

/** Nanoseconds are too large for numbers. */
const startOf = (trace: FoundTrace): bigint => BigInt(trace.startTimeUnixNano ?? 0);
const durationOf = (trace: FoundTrace): bigint => BigInt(trace.durationNanos ?? 0);

export const isUnfinished = (found: Found | undefined): boolean => !!(found?.searchedSince || found?.parts);

/** Earlier releases have only a message, and never say how far they have looked. */
function warningsOf({ warnings, message, searchedSince }: SearchProgress): string[] {
  return warnings ?? (message && !searchedSince ? [message] : []);
}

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
  const hasAll = next.done && finalTraces.length >= selection.limit;

  const warnings = [...new Set([...(earlier?.warnings ?? []), ...warningsOf(next)])];
  const message = warnings.join("; ") || undefined;
  return { ...next, traces, warnings, message, searchedSince: hasAll ? undefined : since, parts: earlier?.parts };
}

/** The time of the next request; none before the first. */
export function nextPart(found: Found | undefined, range: Range): Part | undefined {
  if (!found?.parts) return found?.searchedSince ? { end: found.searchedSince } : undefined;

  const to = found.searchedSince ? Math.round(Number(found.searchedSince) / 1e6) : Math.ceil(range.to);
  const from = to - Math.ceil((range.to - range.from) / found.parts);
  return { start: from > range.from ? `${from}000000` : undefined, end: `${to}000000` };
}

/** As `joined`, for the last line of a request. The time before its part is what is left to search. */
export function withAnswer(
  earlier: Found | undefined,
  answer: SearchProgress,
  part: Part | undefined,
  selection: Selection,
): Found {
  if (selection.order === "newest") {
    const found = joined(earlier, { ...answer, searchedSince: answer.searchedSince ?? part?.start }, selection);
    return found.searchedSince ? found : { ...found, parts: undefined };
  }

  const found = joined(earlier, answer, selection);
  return part?.start ? { ...found, searchedSince: part.start } : { ...found, parts: undefined };
}

/** The answer of a search that ends early. It keeps traces before `searchedSince`; `joined` removes their repeats. */
export function stopped(latest: Found, failure?: string): Found {
  return { ...latest, failure, done: true };
}

/** The answer of a search whose time has run out, or would have. It goes on in smaller parts. */
export function divided(latest: Found | undefined, refusal?: string): Found {
  const found = latest ?? { traces: [], metrics: {} };
  return { ...stopped(found, refusal), parts: Math.min((found.parts ?? 1) * PARTS_FACTOR, PARTS_MAX) };
}
