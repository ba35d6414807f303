// The answer to a metrics query: lines over time, or a heatmap for durations. Owns: its requests and its states.

import type { JSX } from "@solidjs/web";
import { Show } from "solid-js";
import { type Range, range } from "../address";
import type { Params } from "../api/http";
import { firstWholeStepOf, instant, overTime, overTimePlan } from "../api/summaries";
import { attribute } from "../api/values";
import { type Cells, Heatmap } from "../charts/Heatmap";
import { stepFor } from "../charts/Plot";
import { type StepParams, stepParams, stepsOfQuery } from "../charts/steps";
import { gapsOf } from "../estimate";
import { counted } from "../format";
import { createRefinedLoad, type RefinedLoad } from "../load";
import { countedBy, hasSamplingHint } from "../query/conditions";
import { countsOf, functionOf } from "../query/metrics";
import { AlertMe } from "../saved/AlertMe";
import { SaveView } from "../saved/SaveView";
import { EstimateNote } from "../ui/EstimateNote";
import { Suggestions } from "../ui/Suggestions";
import { Empty, Loaded, Partial } from "../ui/states";
import { LINES_MAX, LineChart, ROWS_MAX } from "./LineChart";
import { type Answered, samplesByStep, totalsByStep } from "./lines";
import { createPlanner, type PlannedLoad } from "./PlanNote";
import { WhyEmpty } from "./WhyEmpty";

interface Question {
  q: string;
  range: Range;
  stepMs: number;
  /** Another zone has other days, so it is another question. */
  stepping: StepParams;
}

/** One of the two requests for a question. */
type Pass = Question & { sample: boolean };
export type SeriesLoad = RefinedLoad<Answered & Question> & PlannedLoad<Answered & Question>;

function paramsOf({ q, stepping, sample }: Pass): Params<"/api/metrics/query_range"> {
  // A suggestion says so if spans were sampled.
  return { q, ...stepping, exemplars: 1, hints: true, extrapolate: true, sample };
}

/** The series, and their values and counts for the whole range. It is as uncertain as the worst of these. */
async function fetchWithTotals(pass: Pass, signal: AbortSignal) {
  const overRange = (q: string) =>
    instant(pass.range, { q, hints: true, extrapolate: true, sample: pass.sample }, signal);
  // Who asks for a sample wants no scan for the counts.
  const counting = hasSamplingHint(pass.q) ? undefined : countsOf(pass.q);
  const parts = await Promise.all([
    overTime(pass.range, paramsOf(pass), signal),
    overRange(pass.q),
    counting ? overRange(counting) : undefined,
  ]);

  const [answer, totals, counts] = parts;
  const message = parts.map(gapsOf).find(Boolean);
  const estimate = parts.find((part) => part?.estimate)?.estimate;
  return { ...answer, totals: totals.series, counts: counts?.series, estimate, message, onlySampled: false };
}

export function createSeries(query: () => string | undefined, { withTotals = false } = {}): SeriesLoad {
  const { watch, plan } = createPlanner((pass: Pass, signal) => overTimePlan(pass.range, paramsOf(pass), signal));

  const load = createRefinedLoad(
    (): Question | undefined => {
      const q = query();
      const stepMs = stepFor(range(), 120);
      return q ? { q, range: range(), stepMs, stepping: stepParams(stepMs) } : undefined;
    },
    async (question, sample, signal) => {
      const pass = { ...question, sample };
      const askedAt = Date.now();
      const request = withTotals ? fetchWithTotals(pass, signal) : overTime(question.range, paramsOf(pass), signal);
      const answer = await watch(pass, request, signal);

      const steps = stepsOfQuery(question.range, question.stepMs, answer.asOf ?? askedAt);
      const answered = { ...question, ...steps, ...answer };
      return { ...answered, firstWholeStep: await firstWholeStepOf(totalsByStep(answered), steps.timeline, signal) };
    },
    ({ q }) => (hasSamplingHint(q) ? "never" : "atOnce"),
  );
  return { ...load, plan };
}

/** The heatmap of `histogram_over_time(duration)`, whose buckets end at powers of two nanoseconds. */
function cellsOf(answer: Answered): Cells | undefined {
  const { q, series, timeline, complete, firstWholeStep, estimate } = answer;
  const { name, argument = "" } = functionOf(q);
  const isGrouped = series.some(({ labels }) => labels.length > 1);
  if (name !== "histogram_over_time" || !/^(span:)?duration$/.test(argument) || isGrouped || !series.length)
    return undefined;

  const buckets = series.map((bucket) => ({
    power: Math.round(Math.log2(Number(attribute(bucket.labels, "__bucket")) * 1e9 || 1)),
    samples: samplesByStep(bucket, answer),
  }));
  const powers = buckets.map(({ power }) => power);
  const least = Math.min(...powers);
  const bounds = Array.from({ length: Math.max(...powers) - least + 2 }, (_, row) => 2 ** (least + row - 1));

  const counts = Array.from({ length: timeline.points }, (_, step) => {
    const column = bounds.slice(1).fill(0);
    for (const { power, samples } of buckets) column[power - least] = Math.round(Number(samples[step]?.value ?? 0));
    return column;
  });
  return { timeline, complete, firstWholeStep, estimate, bounds, counts, query: countedBy(q) };
}

export function NotInSample(): JSX.Element {
  return <Empty title="No span of the sample matches">Rare spans may be missing from it.</Empty>;
}

function Nothing(props: { answer: Answered }): JSX.Element {
  return (
    <Show when={!props.answer.estimate} fallback={<NotInSample />}>
      <Empty title="No span matches in this time">
        <WhyEmpty suggestions={props.answer.suggestions ?? []}>
          <Show when={!props.answer.suggestions?.length}>Choose a longer time, or leave out a condition.</Show>
        </WhyEmpty>
      </Empty>
    </Show>
  );
}

/** Without `by`, a count of nothing is a line at zero, so the reason stands above that line. */
function Remarks(props: { answer: Answered }): JSX.Element {
  const suggestions = () => props.answer.suggestions ?? [];
  const isZero = (): boolean =>
    props.answer.series.every(({ samples }) => !samples?.some(({ value }) => Number(value)));
  return (
    <Show when={suggestions().length && isZero()} fallback={<Suggestions suggestions={suggestions()} notice />}>
      <div class="notice" data-state="empty">
        <WhyEmpty suggestions={suggestions()} />
      </div>
    </Show>
  );
}

export function Series(props: { load: SeriesLoad }): JSX.Element {
  return (
    <Loaded load={props.load} doing="Counting">
      {(answer) => (
        <section class="series">
          <Partial message={gapsOf(answer())} />
          <div class="heading">
            <h2>{cellsOf(answer()) ? "Durations" : counted(answer().series.length, "series", "series")}</h2>
            <EstimateNote load={props.load} />
            <Show when={answer().series.length > LINES_MAX && !cellsOf(answer())}>
              <span class="soft">
                The {LINES_MAX} highest are drawn, {Math.min(answer().series.length, ROWS_MAX)} listed
              </span>
            </Show>
            <AlertMe />
            <SaveView />
          </div>
          <Show when={answer().series.length} fallback={<Nothing answer={answer()} />}>
            <Remarks answer={answer()} />
            <Show when={cellsOf(answer())} fallback={<LineChart answer={answer()} range={answer().range} />}>
              {(cells) => <Heatmap heatmap={cells()} height={320} />}
            </Show>
          </Show>
        </section>
      )}
    </Loaded>
  );
}
