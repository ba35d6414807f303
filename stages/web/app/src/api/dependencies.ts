// Databases, queues and hosts that services call: docs/reference/api/summaries.md.

import { ask } from "./summaries";

export const dependencies = ask("/api/metrics/dependencies", { extrapolate: true });
export const statements = ask("/api/metrics/statements", { extrapolate: true });
