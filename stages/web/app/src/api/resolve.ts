// What a typed string means. `pipeline/formats/api/src/resolve.rs` describes the fields.

import { ApiError, getJson } from "./http";
import { ask } from "./summaries";

export interface Resolution {
  kind: "traceql" | "words" | "traces";
  query: string;
  slowest: boolean;
  lastSeconds?: number;
  traces: { traceId: string; spanId?: string }[];
  message?: string;
}

export const resolve = ask<Resolution>("search/resolve");

/** For an input that takes only an id: its digits in any string that has one. */
export async function traceIdOf(pasted: string, signal?: AbortSignal): Promise<string | undefined> {
  if (/^[\da-f]{1,32}$/i.test(pasted)) return pasted;

  try {
    const { traces } = await getJson<Resolution>("search/resolve", { q: pasted, onlyId: "true" }, signal);
    return traces[0]?.traceId;
  } catch (error) {
    if (error instanceof ApiError && error.status === 400) return undefined;
    throw error;
  }
}
