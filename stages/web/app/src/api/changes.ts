// What changed, and how services are doing: `pipeline/formats/api/src/changes.rs` describes each field.
// Times are Unix milliseconds, and durations nanoseconds.

import type { SentencePart } from "./sentence";
import { type Answer, ask, type Timeline } from "./summaries";

export type { Timeline };

/** `null` where a value is unknown. */
export type Curve = (number | null)[];

export interface Trend {
  kind: "errors" | "silent" | "slower" | "queue" | "lessTraffic" | "moreTraffic" | "version" | "other";
  figure: string;
  sinceMs: number;
  /** Parameters of `/api/explain`. */
  explain: Record<string, string>;
}

export interface Change extends Trend {
  trouble: boolean;
  service: string;
  operation: string | null;
  summary: string;
  summaryParts?: SentencePart[];
  detail: string;
  detailParts?: SentencePart[];
  untilMs: number | null;
  affected: string[];
  curve: Curve;
}

export interface Numbers {
  requests: number;
  rate: number;
  errors: number;
  p50: number;
  p95: number;
  max: number;
  curves: Record<"rate" | "errorShare" | "p50" | "p95", Curve>;
  query: string;
  trends: Trend[];
}

export interface ServiceHealth extends Numbers {
  name: string;
  lastSeenMs: number | null;
  versions: { name: string; sinceMs: number | null; lastSeenMs: number }[];
}

export interface Overview extends Answer {
  timeline: Timeline;
  changes: Change[];
  comparedSinceMs: number | null;
  services: ServiceHealth[];
}

export interface Row extends Numbers {
  values: (string | null)[];
  sinceMs: number | null;
}

export interface Breakdown extends Answer {
  timeline: Timeline;
  rows: Row[];
  hint?: string;
  more: boolean;
}

export interface ErrorGroup {
  service: string;
  operation: string;
  message: string;
  hosts?: string[];
  count: number;
  /** How many of `count` belong to requests that did not fail. */
  healed: number;
  /** The previous release, which may answer during a rolling update, sends none. */
  series?: number[];
  first: string;
  last: string;
  traceID: string | null;
  spanID: string | null;
  query: string;
}

export interface Errors extends Answer {
  timeline: Timeline;
  total: number;
  more: boolean;
  groups: ErrorGroup[];
}

export const changes = ask<Overview>("changes", { extrapolate: "true" });
export const breakdown = ask<Breakdown>("metrics/breakdown", { extrapolate: "true" });
export const errors = ask<Errors>("metrics/errors");
