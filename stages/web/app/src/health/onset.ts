// Whether the first error of a group is its beginning, or only the edge of the time that was read or of the data.

import type { Range } from "../address";
import type { ErrorGroup } from "../api/types";

/** Fewer errors do not tell how long their usual pause is. */
const ERRORS_MIN = 20;
/** Of errors that come at random, one pause in twenty is longer than so many mean ones. */
const PAUSES = 3;
/** Errors come in bursts, so a pause of this share of the time is never long. */
const SHORT_SHARE = 0.01;

/** Whether the time before its first error is no more than a usual pause. */
export function reachesEdge(group: Pick<ErrorGroup, "count" | "first" | "last">, read: Range): boolean {
  if (group.count < ERRORS_MIN) return false;

  const first = Date.parse(group.first);
  const meanPause = (Date.parse(group.last) - first) / (group.count - 1);
  return first - read.from <= Math.max(PAUSES * meanPause, SHORT_SHARE * (read.to - read.from));
}
