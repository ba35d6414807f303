// What changed, and how services are doing. Times are Unix milliseconds, and durations nanoseconds.

import { ask, askForCounts } from "./summaries";
import type { BreakdownRow, Change } from "./types";

/** `null` where a value is unknown. */
export type Curve = Change["curve"];
/** What services and the rows of a breakdown have in common. */
export type Numbers = Omit<BreakdownRow, "values" | "sinceMs">;

export const changes = ask("/api/changes", { extrapolate: true });
export const incidents = ask("/api/incidents");
export const breakdown = ask("/api/metrics/breakdown", { extrapolate: true });
export const errors = askForCounts("/api/metrics/errors");
