// Fills in the operator's template for links to logs: docs/guides/investigate.md#logs.

import type { Range } from "./address";
import type { KeyValue } from "./api/types";
import { attribute } from "./api/values";

/** A span, or a service during a time. */
export interface Logged {
  service: string;
  range: Range;
  traceId?: string;
  spanId?: string;
  resource?: KeyValue[];
  span?: KeyValue[];
}

/** Clocks differ, and lines are written late. */
const MARGIN_MILLIS = 60_000;
/** Other braces stay: the URLs of many tools have JSON or a query in them. */
const PLACEHOLDER = /\{(traceId|spanId|service|(?:start|end)(?:Ms)?|(resource|span)\.([\w./-]+))\}/g;

export function logsUrl(template: string, of: Logged): string {
  const [startMs, endMs] = [Math.floor(of.range.from) - MARGIN_MILLIS, Math.ceil(of.range.to) + MARGIN_MILLIS];
  const [start, end] = [startMs, endMs].map((millis) => new Date(millis).toISOString());
  const { service, traceId, spanId } = of;
  const values: Record<string, string | number | undefined> = { service, traceId, spanId, start, end, startMs, endMs };
  return template.replace(PLACEHOLDER, (_, name: string, scope: "resource" | "span" | undefined, key: string) =>
    encodeURIComponent((scope ? attribute(of[scope], key) : values[name]) ?? ""),
  );
}
