// The answer to a metrics query: lines over time, and a table of the same series.

import { createMemo, Index, type JSX, Show } from "solid-js";
import { range, setRange } from "../address";
import { type OverTime, overTime } from "../api/summaries";
import { textOf } from "../api/values";
import { colorIndex } from "../colors";
import { counted, digits } from "../format";
import { createLoad, type Load } from "../load";
import { paint } from "../theme";
import { Suggestions } from "../ui/Suggestions";
import { Empty, Loaded, Partial } from "../ui/states";
import { Plot, stepFor } from "./Plot";

/** More lines cannot be told apart. */
const LINES_MAX = 10;
const ROWS_MAX = 200;

export function createSeries(query: () => string): Load<OverTime> {
  return createLoad(
    () => ({ q: query(), range: range() }),
    ({ q, range }, signal) => {
      const step = `${stepFor(range, 120) / 1000}s`;
      // A suggestion says so if spans were sampled.
      return overTime(range, { q, step, exemplars: 1, hints: "true", extrapolate: "true" }, signal);
    },
  );
}

function Lines(props: { answer: OverTime }): JSX.Element {
  const lines = createMemo(() => {
    const all = props.answer.series.map(({ labels, samples }) => {
      const known = samples.filter(({ value }) => Number.isFinite(Number(value)));
      const values = new Map(known.map(({ timestampMs, value }) => [Number(timestampMs), Number(value)]));
      const service = labels.length === 1 && labels[0]?.key === "resource.service.name";
      const name = labels.map(({ value }) => textOf(value) || "none").join(", ") || "all";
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
        format={digits}
        onDrag={({ from, to }) => setRange({ from, to })}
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
                <td class="number">{digits(line().mean)}</td>
                <td class="number">{digits(line().most)}</td>
              </tr>
            )}
          </Index>
        </tbody>
      </table>
    </div>
  );
}

export function Series(props: { load: Load<OverTime> }): JSX.Element {
  return (
    <Loaded load={props.load} doing="Counting">
      {(answer) => (
        <>
          <Partial message={answer().message} />
          <Show
            when={answer().series.length}
            fallback={
              <Empty title="No span matches in this time">
                <Show when={answer().hints?.length} fallback="Choose a longer time, or leave out a condition.">
                  <Suggestions sentences={answer().hints} />
                </Show>
              </Empty>
            }
          >
            <Suggestions sentences={answer().hints} notice />
            <Lines answer={answer()} />
          </Show>
        </>
      )}
    </Loaded>
  );
}
