// Which numbers stand out. Colour marks a change: most systems always have a few errors and some slow requests.

import type { Numbers } from "../api/changes";
import type { Change, ServiceHealth, Trend } from "../api/types";
import type { Estimate } from "../estimate";
import { type Counts, hasTooFew } from "./evidence";

/** A CSS class. */
export type Tone = "failing" | "changed" | undefined;

/** From this share, errors stand out even if they are not new. Curves of errors are drawn up to it at least. */
export const FAILING = 0.1;

/** Minimum number of failures before their share stands out. With fewer, the retries of one request would be enough. */
const FAILURES_MIN = 5;

export const errorShare = ({ errors, requests }: Counts): number => (requests ? errors / requests : 0);
export const isFailing = (counts: Counts, estimate: Estimate | undefined): boolean =>
  counts.errors >= FAILURES_MIN && errorShare(counts) >= FAILING && !hasTooFew("errorShare", counts, estimate);
export const toneOf = ({ kind }: Pick<Trend, "kind">): Tone =>
  kind === "errors" || kind === "unwatched" || kind === "alert" ? "failing" : "changed";

/** How a row differs from the others of its table. */
export interface Outlier {
  /** How many times the typical p95 of the others its own is, if that stands out. */
  slowdown?: number;
  failsMore?: boolean;
}

export const isOfTraffic = ({ kind }: Trend): boolean =>
  ["silent", "stopped", "lessTraffic", "moreTraffic"].includes(kind);

export function tones(
  numbers: Numbers & Outlier,
  estimate: Estimate | undefined,
): Record<"rate" | "errors" | "latency", Tone> {
  const has = (...kinds: Trend["kind"][]): boolean => numbers.trends.some(({ kind }) => kinds.includes(kind));
  return {
    rate: numbers.trends.some(isOfTraffic) ? "changed" : undefined,
    errors: has("errors") || numbers.failsMore || isFailing(numbers, estimate) ? "failing" : undefined,
    latency: has("slower") || numbers.slowdown ? "changed" : undefined,
  };
}

/** When each new version arrived. */
export function deploysOf(service: ServiceHealth): { at: number; label: string }[] {
  return service.versions.flatMap(({ name, sinceMs }) => (sinceMs ? { at: sinceMs, label: name } : []));
}

/** Whether a change has this dependency as its cause. One host may run several systems. */
export function blames(change: Change, target: { host?: string | null; system?: string | null } | undefined): boolean {
  const name = target?.host ?? target?.system ?? "";
  // The callers that were harmed may know it only by its short name in the cluster.
  const isTarget = (dependency?: string | null): boolean =>
    !!dependency && (dependency === name || (name.startsWith(`${dependency}.`) && name.split(".")[2] === "svc"));

  if (isTarget(change.dependency)) return !change.dependencySystem || change.dependencySystem === target?.system;
  return change.culprits.some(({ dependency }) => isTarget(dependency));
}
