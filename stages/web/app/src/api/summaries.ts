// Summaries of many spans: docs/reference/api/summaries.md. Durations are nanoseconds.

import { param, type Range } from "../address";
import { inEnvironment } from "../environment";
import { during, getJson, type Params } from "./http";
import type { Plan } from "./plan";
import type { Suggestion } from "./sentence";
import type { KeyValue } from "./values";

/** An answer that may be partial; `message` says why. */
export interface Answer {
  message?: string;
  /** The message says only that the numbers are from a sample. */
  onlySampled?: boolean;
  /** Sampled spans count for all that they stand for. */
  extrapolated?: boolean;
}

export interface Facet {
  attribute: string;
  spans: number;
  values: { value: string; literal: string; count: number }[];
  more?: boolean;
}

export interface Facets extends Answer {
  spans: number;
  facets: Facet[];
}

export interface Requests {
  requests: number;
  errors: number;
  p50: number | null;
  p95: number | null;
  /** TraceQL that finds these requests. */
  query: string;
}

export interface Services extends Answer {
  seconds: number;
  services: (Requests & { name: string; series: number[] })[];
}

export interface ServiceMap extends Answer {
  seconds: number;
  nodes: (Requests & { name: string; type: string })[];
  edges: (Requests & { from: string; to: string; queued?: boolean })[];
}

export interface Peers extends Answer {
  peers: number;
  faster: number;
  p50: number | null;
  p95: number | null;
  query: string;
}

/** Numbers of spans. */
interface Sides {
  selected: number;
  others: number;
}

export interface Value extends Sides {
  text: string;
  /** `null` stands for any value. */
  literal: string | null;
}

export interface Difference {
  attribute: string;
  values: Value[];
  everywhere: boolean;
  truncated: boolean;
  alike: Difference[];
}

export interface Comparison extends Answer, Sides {
  /** The largest difference in a sentence. */
  summary?: string;
  /** The condition for the operations that both sides were narrowed to. */
  among?: string;
  differences: Difference[];
}

export interface OverTime extends Answer {
  hints?: string[];
  suggestions?: Suggestion[];
  series: { labels: KeyValue[]; samples: { timestampMs: string; value: number | string }[] }[];
}

export interface Instant extends Answer {
  series: { labels: KeyValue[]; value: number }[];
}

/** Point `i` of a curve covers `stepMs` from `startMs + i * stepMs`; `endMs` cuts the last. */
export interface Timeline {
  startMs: number;
  endMs: number;
  stepMs: number;
  points: number;
}

type Route<T> = (range: Range, params: Params, signal?: AbortSignal) => Promise<T>;

/** A route that answers for the chosen environment. */
export function ask<T>(path: string, always?: Params): Route<T> {
  return (range, params, signal) =>
    getJson<T>(path, { ...during(range), environment: param("environment"), ...always, ...params }, signal);
}

/** The routes of TraceQL take the environment as a part of the query. */
function evaluate<T>(path: string): Route<T> {
  return (range, params, signal) =>
    getJson<T>(path, { ...during(range), ...params, q: inEnvironment(String(params.q)) }, signal);
}

export const facets = ask<Facets>("search/facets");
export const services = ask<Services>("metrics/services", { extrapolate: "true" });
export const serviceMap = ask<ServiceMap>("metrics/service-map", { extrapolate: "true" });
export const differences = ask<Comparison>("metrics/differences");
export const peers = ask<Peers>("metrics/peers");
export const overTime = evaluate<OverTime>("metrics/query_range");
export const overTimePlan = evaluate<Plan>("plan/metrics/query_range");
export const instant = evaluate<Instant>("metrics/query");
