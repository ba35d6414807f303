// The series of a metrics query as lines. Owns: which points are drawn, the mean and the highest of each line,
// and how their values read.

import type { RangeResponse } from "../api/types";
import { type Counted, isWhole, stepOfSample, withoutPartialCounts, withoutPartialValues } from "../charts/steps";
import { about } from "../estimate";
import { formatOf, functionOf, nameOf } from "./units";

type Series = RangeResponse["series"][number];
export type Sample = Series["samples"][number];

export interface Answered extends RangeResponse, Counted {
  q: string;
}

/** A sample may lack the smallest or the largest span, so its minimum or maximum only limits the exact one. */
type Bound = "at most" | "at least";

export interface Line {
  name: string;
  isService: boolean;
  /** For each step, what the server has sent. */
  samples: (Sample | undefined)[];
  /** For each step, what is drawn: no partial step, and no estimate from too few traces. */
  values: (number | null)[];
  mean: number;
  highest: number | undefined;
  /** Set if its values are only bounds. Then its mean and its highest are, too. */
  bound: Bound | undefined;
}

/** Functions whose values grow with the number of spans in a step. */
const ADDITIVE = /^(rate|(count|sum|histogram)_over_time)$/;
/** Exact answers of sums, rankings and thresholds have gaps, too. */
const WITH_GAPS = /\|\s*(sum_over_time|topk|bottomk)\b|\)\s*[<>]=?[^|{}]*$/;

const isAdditiveQuery = (query: string): boolean => ADDITIVE.test(functionOf(query).name ?? "");

/** The samples of a series by their steps, without those outside the range or without a value. */
export function samplesByStep({ samples }: Series, { timeline }: Counted): (Sample | undefined)[] {
  const byStep = Array.from<Sample | undefined>({ length: timeline.points });
  for (const sample of samples) {
    const step = stepOfSample(timeline, sample.timestampMs);
    if (step in byStep && Number.isFinite(Number(sample.value))) byStep[step] = sample;
  }
  return byStep;
}

/** For each step, the sum of all series; none if the values do not grow with the number of spans. */
export function totalsByStep(answer: Answered): number[] {
  if (!isAdditiveQuery(answer.q)) return [];

  const lines = answer.series.map((series) => samplesByStep(series, answer));
  const totalOf = (step: number): number => lines.reduce((sum, samples) => sum + Number(samples[step]?.value ?? 0), 0);
  return Array.from({ length: answer.timeline.points }, (_, step) => totalOf(step));
}

function boundOf({ value, low, high }: Sample): Bound | undefined {
  if (low === undefined && high === value) return "at most";
  return high === undefined && low === value ? "at least" : undefined;
}

function lineOf(series: Series, answer: Answered): Line {
  const isAdditive = isAdditiveQuery(answer.q);
  const samples = samplesByStep(series, answer);
  const sent = samples.map((sample) => (sample ? Number(sample.value) : null));
  const shown = (isAdditive ? withoutPartialCounts : withoutPartialValues)(sent, answer);
  const values = shown.map((value, step) => (samples[step]?.tooFew ? null : value));
  const drawn = values.filter((value) => value !== null);

  // A sample misses the spans of some steps, and overestimates the others. Only together do they give the mean.
  const missedSteps =
    answer.estimate && isAdditive && !WITH_GAPS.test(answer.q)
      ? sent.filter((value, step) => value === null && isWhole(answer, step))
      : [];
  const known = shown.filter((value) => value !== null);
  const sum = known.reduce((sum, value) => sum + value, 0);

  return {
    name: nameOf(answer.q, series.labels),
    isService: series.labels.length === 1 && series.labels[0]?.key === "resource.service.name",
    samples,
    values,
    mean: sum / (known.length + missedSteps.length || 1),
    highest: drawn.length ? Math.max(...drawn) : undefined,
    bound: samples.map((sample) => sample && boundOf(sample)).find(Boolean),
  };
}

/** The highest mean first. Lines of an estimate that have only points of too few traces come last. */
export function linesOf(answer: Answered): Line[] {
  const doubt = (line: Line): number => Number(!!answer.estimate && line.highest === undefined);
  const lines = answer.series.map((series) => lineOf(series, answer));
  return lines.sort((a, b) => doubt(a) - doubt(b) || b.mean - a.mean);
}

/** `≈ 3 s`, or `at least 2.96 s`. A bound keeps its digits: rounding could move it past the exact value. */
export function writtenValue(value: number, bound: Bound | undefined, answer: Answered): string {
  const text = formatOf(answer.q)(value);
  return bound ? `${bound} ${text}` : about(text, answer.estimate);
}

/** The value of a point, with the ends of its interval that are known. */
export function writtenSample(sample: Sample, answer: Answered): string {
  const { low, high } = sample;
  const format = formatOf(answer.q);
  const bound = boundOf(sample);
  const value = writtenValue(Number(sample.value), bound, answer);

  if (bound) return value;
  if (low === undefined) return high === undefined ? value : `${value}, likely at most ${format(high)}`;
  if (high === undefined) return `${value}, likely at least ${format(low)}`;
  return `${value}, likely ${format(low)} to ${format(high)}`;
}
