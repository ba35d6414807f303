// Which numbers stand out. Colour marks a change: most systems always have a few errors and some slow requests.

import type { Numbers } from "../api/changes";
import type { ServiceHealth, Trend } from "../api/types";

/** A CSS class. */
export type Tone = "failing" | "changed" | undefined;

/** From this share, errors stand out even if they are not new. Curves of errors are drawn up to it at least. */
export const FAILING = 0.1;

type Counts = Pick<Numbers, "errors" | "requests">;

export const errorShare = ({ errors, requests }: Counts): number => (requests ? errors / requests : 0);
export const isFailing = (counts: Counts): boolean => errorShare(counts) >= FAILING;
export const toneOf = ({ kind }: Trend): Tone => (kind === "errors" ? "failing" : "changed");

export function tones(numbers: Numbers): Record<"rate" | "errors" | "latency", Tone> {
  const has = (...kinds: Trend["kind"][]): boolean => numbers.trends.some(({ kind }) => kinds.includes(kind));
  return {
    rate: has("silent", "lessTraffic", "moreTraffic") ? "changed" : undefined,
    errors: has("errors") || (isFailing(numbers) && !numbers.tooFew) ? "failing" : undefined,
    latency: has("slower") ? "changed" : undefined,
  };
}

/** When each new version arrived. */
export function deploysOf(service: ServiceHealth): { at: number; label: string }[] {
  return service.versions.flatMap(({ name, sinceMs }) => (sinceMs ? { at: sinceMs, label: name } : []));
}
