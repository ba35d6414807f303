// What a typed string means.

import { ApiError, getJson } from "./http";
import { ask } from "./summaries";

export const resolve = ask("/api/search/resolve");

/** For an input that takes only an id: its digits in any string that has one. */
export async function traceIdOf(pasted: string, signal?: AbortSignal): Promise<string | undefined> {
  try {
    const { traces } = await getJson("/api/search/resolve", { q: pasted, onlyId: true }, signal);
    return traces[0]?.traceId;
  } catch (error) {
    if (error instanceof ApiError && error.status === 400) return undefined;
    throw error;
  }
}
