// Summaries of many spans: docs/api/summaries.md. Durations are nanoseconds.

import type { Range } from "../address";
import { during, getJson, type Params } from "./http";
import type { KeyValue } from "./values";

/** An answer that may be partial; `message` says why. */
interface Answer {
  message?: string;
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

export interface Errors extends Answer {
  total: number;
  more: boolean;
  groups: {
    service: string;
    operation: string;
    message: string;
    count: number;
    first: string;
    last: string;
    traceID: string | null;
    spanID: string | null;
    query: string;
  }[];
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
  differences: Difference[];
}

export interface OverTime extends Answer {
  hints?: string[];
  series: { labels: KeyValue[]; samples: { timestampMs: string; value: number | string }[] }[];
}

export interface Instant extends Answer {
  series: { labels: KeyValue[]; value: number }[];
}

function ask<T>(path: string, always?: Params): (range: Range, params: Params, signal?: AbortSignal) => Promise<T> {
  return (range, params, signal) => getJson<T>(path, { ...during(range), ...always, ...params }, signal);
}

export const facets = ask<Facets>("search/facets");
export const services = ask<Services>("metrics/services", { extrapolate: "true" });
export const serviceMap = ask<ServiceMap>("metrics/service-map", { extrapolate: "true" });
export const differences = ask<Comparison>("metrics/differences");
export const errors = ask<Errors>("metrics/errors");
export const peers = ask<Peers>("metrics/peers");
export const overTime = ask<OverTime>("metrics/query_range");
export const instant = ask<Instant>("metrics/query");
