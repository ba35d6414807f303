// Spans by start and duration: docs/reference/api/changes.md.

import { type Answer, ask, type Timeline } from "./summaries";

export interface Heatmap extends Answer {
  timeline: Timeline;
  /** Row `j` has the nanoseconds from `bounds[j]` to `bounds[j + 1]`. */
  bounds: number[];
  /** By step and row. */
  counts: number[][];
  query: string;
}

export const heatmap = ask<Heatmap>("metrics/heatmap");
