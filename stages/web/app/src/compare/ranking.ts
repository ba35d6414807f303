// Turns the series of `compare()` into what tells the selected spans from the others.
// Owns: which differences count, and their order. Does not own: the counts, which are the server's.

import type { Instant } from "../api/summaries";
import { attribute, textOf } from "../api/values";
import { literalOf } from "../query/conditions";
import { tests } from "./selection";

/** Numbers of spans. */
export interface Sides {
  selected: number;
  others: number;
}

export interface Value extends Sides {
  text: string;
  literal: string;
}

export interface Difference {
  attribute: string;
  /** Those that differ, the most telling first. */
  values: Value[];
  /** Whether all spans have the attribute. */
  everywhere: boolean;
  /** Whether the server dropped rare values, so that counts may be too low. */
  cut: boolean;
  /** Other attributes with the same counts, such as the deployment of a service. */
  alike: Difference[];
}

export interface Comparison extends Sides {
  differences: Difference[];
}

interface Counts extends Sides {
  values: Map<string, Value>;
  cut: boolean;
}

const VALUES_MAX = 4;
/** The least difference of shares that is shown. */
const GAP_MIN = 0.02;
/** In standard errors. Among hundreds of values, smaller differences come by chance. */
const SCORE_MIN = 3;
/** Their values are words in TraceQL, not texts. */
const WORDS = ["kind", "status"];
/** They tell a span's place in its trace. Parents fail and wait with their children, so these count half. */
const PLACES = ["kind", "span:childCount"];
/** Of attributes that differ alike, people know these best. */
const FAMILIAR = [/^resource\.service\.name$/, /^(name|statusMessage)$/, /^resource\.service\.version$/, /name$/i];

/** The attributes whose values differ, the largest difference first. `condition` is what the selected spans meet. */
export function rank(series: Instant["series"], condition: string): Comparison {
  const counts = countsOf(series);
  // Every span has a name.
  const all = { selected: counts.get("name")?.selected ?? 0, others: counts.get("name")?.others ?? 0 };
  if (all.selected === 0 || all.others === 0) return { ...all, differences: [] };
  const weight = ({ attribute, values }: Difference): number =>
    weightOf(values[0] as Value, all) / (PLACES.includes(attribute) ? 2 : 1);
  const ranked = [...counts]
    .filter(([name]) => !tests(condition, name))
    .map(([name, counts]) => differenceOf(name, counts, all))
    .filter((difference) => difference.values.length > 0)
    .sort((a, b) => weight(b) - weight(a) || familiarity(a) - familiarity(b));
  return { ...all, differences: folded(ranked) };
}

function countsOf(series: Instant["series"]): Map<string, Counts> {
  const all = new Map<string, Counts>();
  for (const { labels, value: spans = 0 } of series) {
    const label = labels.find(({ key }) => !key.startsWith("__"));
    if (!label) continue;
    const type = attribute(labels, "__meta_type") ?? "";
    const side = type.startsWith("selection") ? "selected" : "others";
    const counts: Counts = all.get(label.key) ?? { selected: 0, others: 0, values: new Map(), cut: false };
    all.set(label.key, counts);
    counts.cut ||= attribute(labels, "__meta_error") !== undefined;
    const text = textOf(label.value);
    const literal = WORDS.includes(label.key) ? text : literalOf(label.value ?? {});
    if (type.endsWith("_total")) counts[side] += spans;
    else if (literal !== undefined) {
      const value = counts.values.get(literal) ?? { text, literal, selected: 0, others: 0 };
      value[side] += spans;
      counts.values.set(literal, value);
    }
  }
  return all;
}

function differenceOf(attribute: string, counts: Counts, all: Sides): Difference {
  const listed = [...counts.values.values()];
  const hasMore = listed.reduce((sum, value) => sum + total(value), 0) < total(counts);
  const values = listed
    // That a span has no message only restates that it has not failed.
    .filter((value) => !(attribute === "statusMessage" && value.text === ""))
    .filter((value) => !(hasMore && total(value) === 1) && differs(value, all))
    .sort((a, b) => weightOf(b, all) - weightOf(a, all))
    .slice(0, VALUES_MAX);
  return { attribute, values, everywhere: total(counts) === total(all), cut: counts.cut, alike: [] };
}

const total = (sides: Sides): number => sides.selected + sides.others;
const gapOf = (value: Sides, all: Sides): number => value.selected / all.selected - value.others / all.others;

/** What the selected spans have says more about them than what they lack. */
function weightOf(value: Sides, all: Sides): number {
  const gap = gapOf(value, all);
  return gap > 0 ? gap : -gap / 2;
}

function differs(value: Sides, all: Sides): boolean {
  // A single span among several is no pattern, however rare its value is.
  if (value.selected === 1 && all.selected > 1 && gapOf(value, all) > 0) return false;
  const share = total(value) / total(all);
  const error = Math.sqrt(share * (1 - share) * (1 / all.selected + 1 / all.others));
  return Math.abs(gapOf(value, all)) >= Math.max(GAP_MIN, SCORE_MIN * error);
}

function familiarity({ attribute }: Difference): number {
  const at = FAMILIAR.findIndex((pattern) => pattern.test(attribute));
  return at < 0 ? FAMILIAR.length : at;
}

/** Puts each attribute below the first whose most telling value has the same counts. */
function folded(ranked: Difference[]): Difference[] {
  const firsts = new Map<string, Difference>();
  for (const difference of ranked) {
    const key = `${difference.values[0]?.selected} ${difference.values[0]?.others}`;
    const first = firsts.get(key);
    if (first) first.alike.push(difference);
    else firsts.set(key, difference);
  }
  return [...firsts.values()];
}
