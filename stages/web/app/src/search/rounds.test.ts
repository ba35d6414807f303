// How the answers of a search in several requests are joined.

import { expect, test } from "vitest";
import type { SearchProgress } from "../api/types";
import { joined, stopped } from "./rounds";

const OUT_OF_TIME = "the search ran out of time";

/** An answer with traces of 10 ns, by their starts. */
function answer(starts: number[], rest: Partial<SearchProgress>): SearchProgress {
  const traces = starts.map((start) => ({
    traceID: `${start}`,
    startTimeUnixNano: `${start}`,
    durationNanos: "10",
    spanSets: [],
  }));
  return { traces, metrics: {}, ...rest };
}

const ids = ({ traces }: SearchProgress): string[] => traces.map(({ traceID }) => traceID);

const first = joined(
  undefined,
  answer([800, 595], { done: true, searchedSince: "600", message: `${OUT_OF_TIME}; damage` }),
  20,
);

test("the rest adds its traces once, and keeps other warnings", () => {
  expect(first).toMatchObject({ searchedSince: "600", message: "damage" });

  const all = joined(first, answer([598, 595, 200], { done: true }), 20);
  expect(ids(all)).toEqual(["800", "598", "595", "200"]);
  expect(all).toMatchObject({ searchedSince: undefined, message: "damage" });
});

test("a search is complete when its newest traces are certain", () => {
  const next = answer([500, 450], { done: true, searchedSince: "400", message: OUT_OF_TIME });
  expect(joined(first, next, 3).searchedSince).toBeUndefined();
  expect(joined(first, next, 5).searchedSince).toBe("400");
});

test("a stopped search leaves older traces to the rest", () => {
  const running = joined(undefined, answer([800, 595, 300], { searchedSince: "600", message: "damage" }), 20);
  expect(ids(stopped(running))).toEqual(["800", "595"]);
  expect(stopped(running, "busy")).toMatchObject({ done: true, searchedSince: "600", message: "damage; busy" });
});
