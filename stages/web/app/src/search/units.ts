// The unit of a metrics query, and the names of its series. The API gives durations in seconds.

import type { KeyValue } from "../api/types";
import { textOf } from "../api/values";
import { digits, duration, rate } from "../format";
import { countedBy } from "../query/conditions";
import { isDuration } from "../query/known";
import { spanned, split, tokensOf } from "../query/tokens";

/** The metrics function and its first argument; neither if the query calculates with series. */
export function functionOf(query: string): { name?: string; argument?: string } {
  const tokens = tokensOf(query);
  const at = tokens.findIndex(({ text, depth }) => depth === 0 && /^(rate|\w+_over_time)$/.test(text));
  if (at < 0 || tokens.some(({ text, depth }) => depth === 0 && /^[*/]$/.test(text))) return {};
  return { name: tokens[at]?.text, argument: tokens[at + 2]?.text };
}

const seconds = (value: number): string => duration(value * 1e9);

export function formatOf(query: string): (value: number) => string {
  const { name, argument = "" } = functionOf(query);
  if (name === "rate") return rate;
  return isDuration(argument) && name !== "histogram_over_time" ? seconds : digits;
}

/** The query for the number of spans behind each series; none if its values are counts, or are calculated. */
export function countsOf(query: string): string | undefined {
  const { name = "" } = functionOf(query);
  if (!/^(quantile|avg|min|max|sum)_over_time$/.test(name)) return undefined;

  const stage = split(tokensOf(query), "|").find(([first]) => first?.text === name) ?? [];
  const by = stage.findIndex(({ text }) => text === "by");
  const end = stage.findIndex(({ text }, index) => index > by && text === ")");
  return `${countedBy(query)} | count_over_time() ${by < 0 ? "" : spanned(query, stage.slice(by, end + 1))}`.trim();
}

export function nameOf(query: string, labels: KeyValue[]): string {
  const bound = isDuration(functionOf(query).argument ?? "") ? seconds : digits;
  const part = ({ key, value }: KeyValue): string => {
    if (key === "__bucket") return `up to ${bound(Number(textOf(value)))}`;
    return key === "p" ? `p${Number((Number(textOf(value)) * 100).toFixed(4))}` : textOf(value) || "none";
  };
  return labels.map(part).join(", ") || "all";
}
