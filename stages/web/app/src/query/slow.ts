// The slow requests of a service. A search for the slowest orders whole traces, in which the service may have been quick.

import { withCondition } from "./conditions";

/** How far a quantile may be from the exact value, as a share of it. */
export const QUANTILE_ERROR = 0.02;

/** A duration in TraceQL, rounded down to two digits. */
function literal(nanos: number): string {
  const step = 10 ** Math.max(Math.floor(Math.log10(nanos)) - 1, 0);
  const [size, unit] = nanos >= 1e9 ? [1e9, "s"] : nanos >= 1e6 ? [1e6, "ms"] : [1e3, "us"];
  return `${(Math.floor(nanos / step) * step) / size}${unit}`;
}

/** Those spans of a query that took at least this long; all if that is not known. */
export function slowerThan(query: string, nanos: number | null | undefined): string {
  return nanos ? withCondition(query, `duration >= ${literal(nanos)}`) : query;
}
