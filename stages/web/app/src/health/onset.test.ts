// The first error in a range need not be the first error.

import { expect, test } from "vitest";
import { dataBegunBy, reachesEdge } from "./onset";

const HOUR = { from: Date.parse("2026-01-05T07:00:00Z"), to: Date.parse("2026-01-05T08:00:00Z") };

test.each([
  ["steady errors", 4000, "07:00:02", true],
  ["rare but steady errors", 30, "07:04:00", true],
  ["an outage soon after the start", 4000, "07:04:00", false],
  ["a few errors", 3, "07:00:02", false],
])("%s", (_, count, first, expected) => {
  expect(reachesEdge({ count, first: `2026-01-05T${first}Z`, last: "2026-01-05T07:59:00Z" }, HOUR)).toBe(expected);
});

/** Whether errors from `first` on reach the start of the data, in a week with steps of two hours. */
function isAllAlong(comparedSince: string, first: string): boolean {
  const timeline = { startMs: HOUR.to - 7 * 86_400_000, endMs: HOUR.to, stepMs: 7_200_000, points: 84 };
  const from = Number(dataBegunBy({ comparedSinceMs: Date.parse(comparedSince), timeline }));
  return reachesEdge({ count: 4000, first, last: "2026-01-05T07:59:00Z" }, { from, to: HOUR.to });
}

test("steady errors reach the start of the data, wherever in its step that lies", () => {
  expect(isAllAlong("2026-01-02T06:00:00Z", "2026-01-02T07:55:00Z")).toBe(true);
  expect(isAllAlong("2026-01-02T06:00:00Z", "2026-01-02T11:00:00Z")).toBe(false);
});

test("an outage in young data keeps its start, however long the steps of the range are", () => {
  expect(isAllAlong("2026-01-05T07:00:00Z", "2026-01-05T07:00:50Z")).toBe(true);
  expect(isAllAlong("2026-01-05T07:00:00Z", "2026-01-05T07:10:00Z")).toBe(false);
});
