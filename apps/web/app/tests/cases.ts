// What people type, and what it means: the table that also tests the readers of the server and the terminal.

import { readFileSync } from "node:fs";

interface Cases {
  /** The keys are nanoseconds, or `refused`. */
  durations: Record<string, string[]>;
  times: { zone: string; now: string; meanings: Record<string, string[]> };
}

export const CASES: Cases = JSON.parse(
  readFileSync(new URL("../../../../pipeline/read/input/cases.json", import.meta.url), "utf8"),
);
