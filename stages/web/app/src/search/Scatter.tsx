// Traces as points of duration over time. A click opens one; a box narrows the search, or asks why.

import { createMemo, createSignal, type JSX } from "solid-js";
import type uPlot from "uplot";
import { go, hrefWith, range } from "../address";
import { explainHref } from "../api/explain";
import { countOf, durationOf, startOf } from "../api/search";
import type { FoundTrace } from "../api/types";
import { type Offers, offersOfPart } from "../charts/Offer";
import type { Area } from "../charts/Overlay";
import { Plot } from "../charts/Plot";
import { counted, duration, shortName, time } from "../format";
import { withCondition } from "../query/conditions";
import { durationLiteral } from "../query/slow";
import { paint } from "../theme";
import { traceHref } from "../ui/Request";
import { isFiltered } from "./Results";

/** How near the pointer must be, in pixels. */
const REACH = 12;

/** Dots, or crosses for errors. */
function marks(color: string, crosses: boolean): uPlot.Series {
  const paths: uPlot.Series.PathBuilder = (plot, series) => {
    const [path, radius] = [new Path2D(), 3 * devicePixelRatio];
    plot.data[series]?.forEach((value, at) => {
      if (value == null) return;
      const [x, y] = [plot.valToPos(plot.data[0][at] ?? 0, "x", true), plot.valToPos(value, "y", true)];
      const shape = crosses
        ? `M${x - radius} ${y - radius}l${2 * radius} ${2 * radius}m0 ${-2 * radius}l${-2 * radius} ${2 * radius}`
        : `M${x - radius} ${y}a${radius} ${radius} 0 1 0 0 -0.01z`;
      path.addPath(new Path2D(shape));
    });
    return crosses ? { stroke: path } : { fill: path };
  };
  return {
    paths,
    stroke: paint(color),
    fill: paint(color),
    width: 1.75,
    alpha: crosses ? 1 : 0.8,
    points: { show: false },
  };
}

function offersOf(query: string, { from, to, low, high }: Area): Offers {
  if (!low || !high) return offersOfPart(query, { from, to }, range());
  const [least, most] = [low, high].map(durationLiteral);
  const q = withCondition(query, `trace:duration >= ${least} && trace:duration <= ${most}`);
  const times = { start: `${from}`, end: `${to}`, baselineStart: `${range().from}`, baselineEnd: `${range().to}` };
  return {
    Explain: explainHref({ q: query, minTraceDuration: least, maxTraceDuration: most, ...times }),
    Zoom: hrefWith({ q, words: undefined, from, to }),
  };
}

export function Scatter(props: { traces: FoundTrace[]; query: string }): JSX.Element {
  const traces = createMemo(() => props.traces.filter(startOf).toSorted((a, b) => startOf(a) - startOf(b)));
  const height = (trace: FoundTrace): number => Math.max(durationOf(trace), 1);
  const durations = (failed: boolean): (number | null)[] =>
    traces().map((trace) => (countOf(trace, "errorCount") > 0 === failed ? height(trace) : null));
  const extent = createMemo(() => {
    const [from, to] = traces().length
      ? [Math.min(...traces().map(startOf)), Math.max(...traces().map(startOf))]
      : [range().from, range().to];
    const margin = Math.max((to - from) / 50, 1000);
    return { from: from - margin, to: to + margin };
  });
  const [pointed, setPointed] = createSignal<FoundTrace>();
  const nearest = (plot: uPlot): FoundTrace | undefined => {
    const { left = -1, top = -1 } = plot.cursor;
    const distances = traces().map((trace) =>
      Math.hypot(plot.valToPos(startOf(trace), "x") - left, plot.valToPos(height(trace), "y") - top),
    );
    const least = Math.min(...distances);
    return least < REACH ? traces()[distances.indexOf(least)] : undefined;
  };
  const open = (trace: FoundTrace | undefined): void => trace && go(traceHref(trace, isFiltered(props.query)));
  const describe = (trace: FoundTrace | undefined): string | undefined =>
    trace && `${shortName(trace.rootTraceName ?? "")}, ${duration(durationOf(trace))}, at ${time(startOf(trace))}`;
  return (
    <figure class="scatter" classList={{ pointing: pointed() !== undefined }}>
      <Plot
        label={`Duration over time of ${counted(traces().length, "trace")}. The table has the same.`}
        height={400}
        range={extent()}
        data={[traces().map(startOf), durations(false), durations(true)]}
        series={[marks("accent", false), marks("error", true)]}
        y={{ distr: 3, range: (_plot, least, most) => [least / 1.25, most * 1.25] }}
        format={duration}
        box
        offers={(area) => offersOf(props.query, area)}
        describe={(plot) => describe(setPointed(nearest(plot)))}
        onClick={(plot) => open(nearest(plot))}
      />
      <figcaption class="soft cut">
        Click a point to open its trace, or drag around some. Crosses have failed.
      </figcaption>
    </figure>
  );
}
