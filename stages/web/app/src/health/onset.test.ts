// The first error in a range need not be the first error.

import { expect, test } from "vitest";
import { reachesEdge } from "./onset";

const HOUR = { from: Date.parse("2026-01-05T07:00:00Z"), to: Date.parse("2026-01-05T08:00:00Z") };

test.each([
  ["steady errors", 4000, "07:00:02", true],
  ["rare but steady errors", 30, "07:04:00", true],
  ["an outage soon after the start", 4000, "07:04:00", false],
  ["a few errors", 3, "07:00:02", false],
])("%s", (_, count, first, expected) => {
  expect(reachesEdge({ count, first: `2026-01-05T${first}Z`, last: "2026-01-05T07:59:00Z" }, HOUR)).toBe(expected);
});
