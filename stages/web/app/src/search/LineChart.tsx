// The series of a metrics query as lines over time, and as a table. An estimate has its intervals as bands.

import { createMemo, Index, type JSX, Show } from "solid-js";
import type uPlot from "uplot";
import type { Range } from "../address";
import { offersOfPart } from "../charts/Offer";
import { lineSeries, Plot } from "../charts/Plot";
import { remarkOnPartial, timeOfStep } from "../charts/steps";
import { colorIndex } from "../colors";
import { period } from "../format";
import { paint } from "../theme";
import { type Answered, type Line, linesOf, type Sample, writtenSample, writtenValue } from "./lines";
import { formatOf } from "./units";

/** More lines cannot be told apart. */
export const LINES_MAX = 10;
export const ROWS_MAX = 200;
/** Of the dot of a point that has too few traces for a line, in pixels. */
const DOT_RADIUS = 2;

type ColoredLine = Line & { color: string };

/** A minimum or a maximum has only one bound, and so no band. */
const hasInterval = (sample: Sample | undefined): boolean => sample?.low !== undefined && sample.high !== undefined;

/** Paints the intervals of an estimate, and its points with too few traces as faint dots. */
function drawMargins(plot: uPlot, lines: ColoredLine[]): void {
  const { ctx, bbox } = plot;
  const x = (step: number): number => plot.valToPos(plot.data[0][step] ?? 0, "x", true);
  const y = (value: unknown): number => plot.valToPos(Number(value), "y", true);

  ctx.save();
  ctx.beginPath();
  ctx.rect(bbox.left, bbox.top, bbox.width, bbox.height);
  ctx.clip();

  for (const { samples, values, color } of lines) {
    const band = new Path2D();
    const dots = new Path2D();
    for (const [step, sample] of samples.entries()) {
      if (sample?.tooFew) {
        dots.moveTo(x(step), y(sample.value));
        dots.arc(x(step), y(sample.value), DOT_RADIUS * devicePixelRatio, 0, 2 * Math.PI);
      } else if (sample && hasInterval(sample) && values[step] !== null) {
        // Each point has the band up to the next one. The last of a line has a narrow one of its own.
        const next = values[step + 1] !== null && hasInterval(samples[step + 1]) ? samples[step + 1] : undefined;
        const right = next ? x(step + 1) : x(step) + DOT_RADIUS * devicePixelRatio;
        band.moveTo(x(step), y(sample.high));
        band.lineTo(right, y((next ?? sample).high));
        band.lineTo(right, y((next ?? sample).low));
        band.lineTo(x(step), y(sample.low));
      }
    }

    ctx.fillStyle = paint(color);
    ctx.globalAlpha = 0.16;
    ctx.fill(band);
    ctx.globalAlpha = 0.45;
    ctx.fill(dots);
  }
  ctx.restore();
}

/** The point of the line that is nearest to the pointer. */
function describe(plot: uPlot, lines: Line[], answer: Answered): string | undefined {
  const step = plot.cursor.idx;
  if (step == null) return undefined;

  const remark = remarkOnPartial(answer, step);
  const time = `${period(timeOfStep(answer.timeline, step))}${remark && `,${remark}`}`;
  const pointed = plot.posToVal(plot.cursor.top ?? 0, "y");
  const distance = (line: Line): number => Math.abs(Number(line.samples[step]?.value) - pointed);
  const [line] = lines.filter(({ samples }) => samples[step]).sort((a, b) => distance(a) - distance(b));
  const sample = line?.samples[step];
  if (!line || !sample) return `${time}: ${answer.estimate ? "no span in the sample" : "no data"}`;
  if (sample.tooFew) return `${time}: ${line.name} has too few traces in the sample`;

  return `${time}: ${line.name} ${writtenSample(sample, answer)}`;
}

export function LineChart(props: { answer: Answered; range: Range }): JSX.Element {
  const format = createMemo(() => formatOf(props.answer.q));
  const lines = createMemo(() =>
    linesOf(props.answer)
      .slice(0, ROWS_MAX)
      .map((line, at) => ({ ...line, color: `service-${line.isService ? colorIndex(line.name) : at % LINES_MAX}` })),
  );
  const drawn = createMemo(() => lines().slice(0, LINES_MAX));

  const middles = (): number[] => {
    const { startMs, stepMs, points } = props.answer.timeline;
    return Array.from({ length: points }, (_, step) => startMs + (step + 0.5) * stepMs);
  };
  // From zero, so that noise stays small, and the axis barely moves when the exact answer comes.
  const extent = (): [number, number] => {
    const values = drawn().flatMap(({ samples, values }) =>
      samples.map((sample, step) => (sample?.tooFew ? Number(sample.value) : (values[step] ?? 0))),
    );
    return [Math.min(0, ...values) * 1.15, Math.max(0, ...values) * 1.15 || 1];
  };

  return (
    <>
      <Plot
        label="The series over time. The table below has their means and maxima."
        height={320}
        range={props.range}
        data={[middles(), ...drawn().map(({ values }) => values)]}
        series={drawn().map(({ values, color }) => lineSeries(values, color))}
        y={{ range: extent() }}
        format={format()}
        draw={(plot) => props.answer.estimate && drawMargins(plot, drawn())}
        describe={(plot) => describe(plot, drawn(), props.answer)}
        offers={(part) => offersOfPart(props.answer.q, part, props.range)}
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
                <Show when={line().highest !== undefined} fallback={<NoValue isEstimate={!!props.answer.estimate} />}>
                  <td class="number">{writtenValue(line().mean, line().bound, props.answer)}</td>
                  <td class="number">{writtenValue(line().highest ?? 0, line().bound, props.answer)}</td>
                </Show>
              </tr>
            )}
          </Index>
        </tbody>
      </table>
    </>
  );
}

function NoValue(props: { isEstimate: boolean }): JSX.Element {
  return (
    <td class="number soft" colspan="2">
      {props.isEstimate ? "too few in the sample" : "no value"}
    </td>
  );
}
