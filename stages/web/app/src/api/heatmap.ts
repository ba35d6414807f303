// Spans by start and duration: docs/reference/api/changes.md.

import { ask } from "./summaries";

export const heatmap = ask("/api/metrics/heatmap");
