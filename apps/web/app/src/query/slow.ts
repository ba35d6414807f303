// The slow requests of a service. A search for the slowest orders whole traces, in which the service may have been quick.

import { withCondition } from "./conditions";

/** How far a quantile may be from the exact value, as a share of it. */
export const QUANTILE_ERROR = 0.02;

const UNITS: Record<string, number> = { s: 1e9, ms: 1e6, us: 1e3 };

/** A duration in TraceQL, with three significant digits. */
export function durationLiteral(nanos: number): string {
  const [unit, size] = Object.entries(UNITS).find(([, size]) => nanos >= size) ?? ["us", 1e3];
  return `${Number(Number((nanos / size).toPrecision(3)).toFixed(3))}${unit}`;
}

/** Rounded down to two digits. */
function literal(nanos: number): string {
  const step = 10 ** Math.max(Math.floor(Math.log10(nanos)) - 1, 0);
  return durationLiteral(Math.floor(nanos / step) * step);
}

/** The spans that give a row its durations. */
export function timedSpans({ query, untimed }: { query: string; untimed?: number }): string {
  return untimed ? withCondition(query, "!span:healthCheck && !span:connection") : query;
}

/** Those spans of a query that took at least this long; all if that is not known. */
export function slowerThan(query: string, nanos: number | null | undefined): string {
  return nanos ? withCondition(query, `duration >= ${literal(nanos)}`) : query;
}
