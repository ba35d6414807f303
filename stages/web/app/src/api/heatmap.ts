// Spans by start and duration: docs/reference/api/changes.md.

import { askForCounts } from "./summaries";

export const heatmap = askForCounts("/api/metrics/heatmap");
