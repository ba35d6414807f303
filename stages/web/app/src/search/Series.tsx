// The answer to a metrics query: lines over time, and a table of the same series; a heatmap for durations.

import { createMemo, Index, type JSX, Show } from "solid-js";
import { type Range, range } from "../address";
import type { Params } from "../api/http";
import { overTime, overTimePlan } from "../api/summaries";
import type { Heatmap as Cells, RangeResponse } from "../api/types";
import { attribute } from "../api/values";
import { Heatmap } from "../charts/Heatmap";
import { offersOfPart } from "../charts/Offer";
import { Plot, stepFor } from "../charts/Plot";
import { colorIndex } from "../colors";
import { counted } from "../format";
import type { Load } from "../load";
import { filterOf, queryOf } from "../query/conditions";
import { suggestionsOf } from "../sentence";
import { paint } from "../theme";
import { Suggestions } from "../ui/Suggestions";
import { Empty, Loaded, Partial } from "../ui/states";
import { createPlannedLoad, type PlannedLoad } from "./PlanNote";
import { formatOf, functionOf, nameOf } from "./units";

/** More lines cannot be told apart. */
const LINES_MAX = 10;
const ROWS_MAX = 200;

interface Question {
  q: string;
  range: Range;
  stepMs: number;
}

interface Answered extends RangeResponse, Question {}

function paramsOf({ q, stepMs }: Question): Params<"/api/metrics/query_range"> {
  // A suggestion says so if spans were sampled.
  return { q, step: `${stepMs / 1000}s`, exemplars: 1, hints: true, extrapolate: true };
}

export function createSeries(query: () => string): PlannedLoad<Answered> {
  return createPlannedLoad<Question, Answered>(
    () => ({ q: query(), range: range(), stepMs: stepFor(range(), 120) }),
    async (asked, signal) => ({ ...asked, ...(await overTime(asked.range, paramsOf(asked), signal)) }),
    (asked, signal) => overTimePlan(asked.range, paramsOf(asked), signal),
  );
}

/** The heatmap of `histogram_over_time(duration)`, whose buckets end at powers of two nanoseconds. */
function cellsOf({ q, series, range, stepMs }: Answered): Cells | undefined {
  const { name, argument = "" } = functionOf(q);
  const isGrouped = series.some(({ labels }) => labels.length > 1);
  if (name !== "histogram_over_time" || !/^(span:)?duration$/.test(argument) || isGrouped || !series.length)
    return undefined;
  const powers = series.map(({ labels }) => Math.round(Math.log2(Number(attribute(labels, "__bucket")) * 1e9 || 1)));
  const [least, startMs] = [Math.min(...powers), range.from - (range.from % stepMs)];
  const bounds = Array.from({ length: Math.max(...powers) - least + 2 }, (_, row) => 2 ** (least + row - 1));
  const counts = Array.from({ length: Math.ceil((range.to - startMs) / stepMs) }, () => bounds.slice(1).fill(0));
  for (const [at, power] of powers.entries()) {
    for (const { timestampMs, value } of series[at]?.samples ?? []) {
      const column = counts[(Number(timestampMs) - startMs) / stepMs - 1];
      if (column) column[power - least] = Math.round(Number(value ?? 0));
    }
  }
  return {
    timeline: { startMs, endMs: range.to, stepMs, points: counts.length },
    bounds,
    counts,
    query: queryOf(filterOf(q)),
  };
}

function Lines(props: { answer: Answered }): JSX.Element {
  const format = createMemo(() => formatOf(props.answer.q));
  const lines = createMemo(() => {
    const all = props.answer.series.map(({ labels, samples }) => {
      const known = samples.filter(({ value }) => Number.isFinite(Number(value)));
      const values = new Map(known.map(({ timestampMs, value }) => [Number(timestampMs), Number(value)]));
      const service = labels.length === 1 && labels[0]?.key === "resource.service.name";
      const name = nameOf(props.answer.q, labels);
      const mean = [...values.values()].reduce((sum, value) => sum + value, 0) / (values.size || 1);
      return { name, service, values, mean, most: values.size ? Math.max(...values.values()) : 0 };
    });
    const color = (line: (typeof all)[number], at: number): string =>
      `service-${line.service ? colorIndex(line.name) : at % LINES_MAX}`;
    return all
      .sort((a, b) => b.mean - a.mean)
      .slice(0, ROWS_MAX)
      .map((line, at) => ({ ...line, color: color(line, at) }));
  });
  const drawn = () => lines().slice(0, LINES_MAX);
  const times = createMemo(() =>
    [...new Set(drawn().flatMap((line) => [...line.values.keys()]))].sort((a, b) => a - b),
  );
  return (
    <div class="series">
      <div class="heading">
        <h2>{counted(props.answer.series.length, "series", "series")}</h2>
        <Show when={lines().length > LINES_MAX}>
          <span class="soft">
            The {LINES_MAX} highest are drawn, {lines().length} listed
          </span>
        </Show>
      </div>
      <Plot
        label="The series over time. The table below has their means and maxima."
        height={320}
        range={range()}
        data={[times(), ...drawn().map((line) => times().map((time) => line.values.get(time) ?? null))]}
        series={drawn().map((line) => ({ stroke: paint(line.color), width: 1.5 }))}
        y={{}}
        format={format()}
        offers={(part) => offersOfPart(props.answer.q, part, range())}
      />
      <table>
        <thead>
          <tr>
            <th class="name">{props.answer.series[0]?.labels.map(({ key }) => key).join(", ") || "Series"}</th>
            <th class="number">Mean</th>
            <th class="number">Highest</th>
          </tr>
        </thead>
        <tbody>
          <Index each={lines()}>
            {(line, at) => (
              <tr>
                <td class="cut">
                  <i class="dot" style={{ background: at < LINES_MAX ? `var(--${line().color})` : "none" }} />
                  {line().name}
                </td>
                <td class="number">{format()(line().mean)}</td>
                <td class="number">{format()(line().most)}</td>
              </tr>
            )}
          </Index>
        </tbody>
      </table>
    </div>
  );
}

export function Series(props: { load: Load<Answered> }): JSX.Element {
  return (
    <Loaded load={props.load} doing="Counting">
      {(answer) => (
        <>
          <Partial message={answer().message} onlySampled={answer().onlySampled} />
          <Show
            when={answer().series.length}
            fallback={
              <Empty title="No span matches in this time">
                <Show when={suggestionsOf(answer()).length} fallback="Choose a longer time, or leave out a condition.">
                  <Suggestions suggestions={suggestionsOf(answer())} />
                </Show>
              </Empty>
            }
          >
            <Suggestions suggestions={suggestionsOf(answer())} notice />
            <Show when={cellsOf(answer())} fallback={<Lines answer={answer()} />}>
              {(cells) => <Heatmap heatmap={cells()} height={320} />}
            </Show>
          </Show>
        </>
      )}
    </Loaded>
  );
}
