// The matching spans over time, the failed ones in red. Bars that may be too low, or are uncertain, are pale.

import type { JSX } from "@solidjs/web";
import uPlot from "uplot";
import { type Range, range } from "../address";
import { firstWholeStepOf, overTime } from "../api/summaries";
import type { Facets } from "../api/types";
import { attribute } from "../api/values";
import { offersOfPart } from "../charts/Offer";
import { Plot, stepFor } from "../charts/Plot";
import {
  type Counted,
  isWhole,
  remarkOnPartial,
  type StepParams,
  stepParams,
  stepsOfQuery,
  timeOfStep,
} from "../charts/steps";
import { aboutCount, aboutCounted, type Estimate, type Estimated, gapsOf, OF_UNKNOWN_SAMPLE } from "../estimate";
import { brief, period } from "../format";
import { createRefinedLoad } from "../load";
import { hasSamplingHint, withStage } from "../query/conditions";
import { paint } from "../theme";
import { EstimateNote } from "../ui/EstimateNote";
import { Loaded, Partial } from "../ui/states";
import { samplesByStep } from "./lines";

interface Bar {
  all: number;
  failed: number;
  /** The interval of an estimate of all spans. */
  low: number;
  high: number;
  /** Whether enough traces support that estimate. */
  isSupported: boolean;
  /** Whether too few support that of the failed spans. */
  hasFewFailed: boolean;
}

interface Bars extends Counted, Estimated {
  range: Range;
  bars: Bar[];
}

interface Question {
  query: string;
  range: Range;
  stepMs: number;
  /** Another zone has other days, so it is another question. */
  stepping: StepParams;
}

function questionOf(query: string, range: Range): Question {
  const stepMs = stepFor(range, Math.min(Math.max(innerWidth / 20, 40), 120));
  return { query, range, stepMs, stepping: stepParams(stepMs) };
}

async function fetchBars(
  { query, range, stepMs, stepping }: Question,
  sample: boolean,
  signal: AbortSignal,
): Promise<Bars> {
  const askedAt = Date.now();
  const q = withStage(query, "count_over_time() by (status)");
  const params = { q, ...stepping, exemplars: 1, hints: true, sample };
  const { series, estimate, message, onlySampled, asOf } = await overTime(range, params, signal);
  const steps = stepsOfQuery(range, stepMs, asOf ?? askedAt);

  const empty = (): Bar => ({ all: 0, failed: 0, low: 0, high: 0, isSupported: !estimate, hasFewFailed: false });
  const bars = Array.from({ length: steps.timeline.points }, empty);
  for (const ofStatus of series) {
    const isFailed = attribute(ofStatus.labels, "status") === "error";
    for (const [step, point] of samplesByStep(ofStatus, steps).entries()) {
      const bar = bars[step];
      if (!bar || !point) continue;

      bar.all += Number(point.value);
      bar.failed += isFailed ? Number(point.value) : 0;
      bar.low += Number(point.low ?? point.value);
      bar.high += Number(point.high ?? point.value);
      bar.isSupported ||= !point.tooFew;
      bar.hasFewFailed ||= isFailed && !!point.tooFew;
    }
  }

  const counts = bars.map(({ all }) => all);
  const firstWholeStep = await firstWholeStepOf(counts, steps.timeline, signal);
  return { ...steps, firstWholeStep, range, bars, estimate, message, onlySampled };
}

function failedOf(bar: Bar, estimate: Estimate | undefined): string {
  if (estimate && !bar.failed) return "none of the sample";
  return bar.hasFewFailed ? "a few of the sample" : aboutCount(bar.failed, estimate);
}

function describe(answer: Bars, step: number): string {
  const { timeline, bars, estimate } = answer;
  const time = period(timeOfStep(timeline, step));
  const bar = bars[step];
  if (!bar?.isSupported) return `${time}: too few traces in the sample`;

  const interval = estimate ? ` (${brief(Math.round(bar.low))} to ${brief(Math.round(bar.high))})` : "";
  const remark = remarkOnPartial(answer, step);
  return `${time}: ${aboutCounted(bar.all, estimate, "span")}${interval}${remark}, ${failedOf(bar, estimate)} failed`;
}

function barSeries(color: string, alpha: number): uPlot.Series {
  return {
    fill: paint(color),
    alpha,
    width: 0,
    points: { show: false },
    paths: uPlot.paths.bars?.({ size: [0.85, 48] }),
  };
}

function Chart(props: { answer: Bars; query: string }): JSX.Element {
  const data = (): uPlot.AlignedData => {
    const { timeline, bars } = props.answer;
    const isSure = (bar: Bar, step: number): boolean => bar.isSupported && isWhole(props.answer, step);
    const isFailedSure = (bar: Bar, step: number): boolean => !bar.hasFewFailed && isWhole(props.answer, step);
    return [
      bars.map((_, step) => timeOfStep(timeline, step).from + timeline.stepMs / 2),
      bars.map((bar, step) => (isSure(bar, step) ? bar.all : null)),
      bars.map((bar, step) => (isSure(bar, step) ? null : bar.all)),
      // Errors stand on the axis, where few of them can be seen.
      bars.map((bar, step) => (isFailedSure(bar, step) ? bar.failed : null)),
      bars.map((bar, step) => (isFailedSure(bar, step) ? null : bar.failed)),
    ];
  };
  const highestStep = (): number => {
    const counts = props.answer.bars.map(({ all }) => all);
    return counts.indexOf(Math.max(...counts));
  };

  return (
    <Plot
      label={`Spans over time. Most were at ${describe(props.answer, highestStep())}.`}
      height={124}
      range={props.answer.range}
      data={data()}
      series={[barSeries("bar", 1), barSeries("bar", 0.35), barSeries("error", 1), barSeries("error", 0.45)]}
      y={{ range: (_plot, _least, most) => [0, Math.max(most, 2)] }}
      format={(value) => (Number.isInteger(value) ? brief(value) : "")}
      offers={(part) => offersOfPart(props.query, part, props.answer.range)}
      describe={({ cursor }) => (cursor.idx == null ? undefined : describe(props.answer, cursor.idx))}
    />
  );
}

function titleOf(facets: Facets | undefined): string {
  if (!facets) return "Matching spans";

  const { spans, exact } = facets.total;
  if (!exact && !spans) return "Matching spans";
  return aboutCounted(spans, exact ? undefined : (facets.estimate ?? OF_UNKNOWN_SAMPLE), "matching span");
}

/**
 * Bars count the spans of `counted`, and link to `query`. The facets have the number of spans in the range: the first
 * and the last bar reach beyond it.
 */
export function Histogram(props: { query: string; counted: string; facets: Facets | undefined }): JSX.Element {
  const load = createRefinedLoad(
    () => questionOf(props.counted, range()),
    fetchBars,
    ({ query }) => (hasSamplingHint(query) ? "never" : "atOnce"),
  );
  return (
    <figure class="captioned histogram">
      <figcaption>
        <h2>{titleOf(props.facets)}</h2>
        <span class="soft cut wide">Drag to zoom or explain</span>
      </figcaption>
      <Partial message={gapsOf(load.value())} />
      <Loaded load={load} doing="Counting spans">
        {(answer) => <Chart answer={answer()} query={props.query} />}
      </Loaded>
      <EstimateNote load={load} />
    </figure>
  );
}
