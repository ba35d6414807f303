// A chart over time, drawn by uPlot. Owns: size, colours and axes, so that all charts look alike.

import { createEffect, createMemo, type JSX, onCleanup } from "solid-js";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import type { Range } from "../address";
import { paint } from "../theme";
import { createSize } from "../ui/parts";

const SECONDS = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200, 86_400];

/** The shortest round step, in milliseconds, that divides the range into no more than `steps`. */
export function stepFor(range: Range, steps: number): number {
  return (SECONDS.find((seconds) => seconds * 1000 * steps >= range.to - range.from) ?? 7 * 86_400) * 1000;
}

/** What was dragged over. */
export interface Area extends Range {
  low: number;
  high: number;
}

interface Props {
  /** The chart's label for screen readers. */
  label: string;
  height: number;
  /** The first row has Unix milliseconds. */
  data: uPlot.AlignedData;
  series: uPlot.Series[];
  range: Range;
  y: uPlot.Scale;
  format: (value: number) => string;
  /** Also drags up and down. */
  box?: boolean;
  onDrag: (area: Area) => void;
  onCursor?: (plot: uPlot) => void;
  onClick?: (plot: uPlot) => void;
}

/** Ticks at 1, 2 and 5 times a power of ten; over many powers, only at these. */
const LOGARITHMIC: uPlot.Axis = {
  filter: (_plot, ticks) => ticks,
  splits: (_plot, _axis, least, most) => {
    const factors = most / least > 1e4 ? [1] : most / least > 8 ? [1, 2, 5] : [1, 1.2, 1.5, 2, 3, 4, 5, 6, 8];
    const ticks = Array.from({ length: 16 }, (_, power) => factors.map((factor) => factor * 10 ** power)).flat();
    return ticks.filter((tick) => tick >= least && tick <= most);
  },
};

function timeAxis(_: uPlot, ticks: number[], _axis: number, _space: number, step: number): string[] {
  const day = { month: "short", day: "numeric" } as const;
  const clock = {
    hour: "2-digit",
    minute: "2-digit",
    hourCycle: "h23",
    second: step < 60_000 ? "2-digit" : undefined,
  } as const;
  const isMidnight = (tick: number): boolean => tick === new Date(tick).setHours(0, 0, 0, 0);
  return ticks.map((tick) => new Date(tick).toLocaleString("en", isMidnight(tick) ? day : clock));
}

export function Plot(props: Props): JSX.Element {
  let element: HTMLDivElement | undefined;
  const [size, watch] = createSize();
  const width = createMemo(() => size().width);
  const dragged = (plot: uPlot): void => {
    const { left, top, width, height } = plot.select;
    const [from, to] = [Math.floor(plot.posToVal(left, "x")), Math.ceil(plot.posToVal(left + width, "x"))];
    if (width > 0) props.onDrag({ from, to, low: plot.posToVal(top + height, "y"), high: plot.posToVal(top, "y") });
    plot.setSelect({ left: 0, top: 0, width: 0, height: 0 }, false);
  };
  createEffect(() => {
    if (!width()) return;
    const axis = { stroke: paint("soft"), font: "13px system-ui, sans-serif", ticks: { show: false }, gap: 4 };
    const values = (_: uPlot, ticks: (number | null)[]): string[] =>
      ticks.map((tick) => (tick === null ? "" : props.format(tick)));
    const plot = new uPlot(
      {
        width: width(),
        height: props.height,
        ms: 1,
        padding: [8, 28, 0, 0],
        legend: { show: false },
        cursor: { y: false, points: { show: false }, drag: { setScale: false, x: true, y: props.box, dist: 4 } },
        scales: { x: { range: [props.range.from, props.range.to] }, y: props.y },
        axes: [
          {
            ...axis,
            size: 24,
            space: 96,
            grid: { show: false },
            incrs: SECONDS.map((s) => s * 1000),
            values: timeAxis,
          },
          {
            ...axis,
            size: 60,
            space: 32,
            grid: { stroke: paint("line"), width: 1 },
            values,
            ...(props.y.distr === 3 ? LOGARITHMIC : {}),
          },
        ],
        series: [{}, ...props.series],
        hooks: { setSelect: [dragged], setCursor: [(plot) => props.onCursor?.(plot)] },
      },
      props.data,
      element,
    );
    plot.over.addEventListener("click", () => props.onClick?.(plot));
    onCleanup(() => plot.destroy());
  });
  const mount = (div: HTMLDivElement): void => {
    element = div;
    watch(div);
  };
  return <div class="plot" role="img" aria-label={props.label} style={{ height: `${props.height}px` }} ref={mount} />;
}
