// How the answers of a search in several requests are joined.

import { expect, test } from "vitest";
import type { SearchProgress } from "../api/types";
import { divided, joined, restOf, stopped } from "./rounds";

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

const newest = (limit: number) => ({ order: "newest", limit }) as const;
const ids = ({ traces }: SearchProgress): string[] => traces.map(({ traceID }) => traceID);

const first = joined(
  undefined,
  answer([800, 595], { done: true, searchedSince: "600", message: `${OUT_OF_TIME}; damage`, warnings: ["damage"] }),
  newest(20),
);

test("the rest adds its traces once, and keeps other warnings", () => {
  expect(first).toMatchObject({ searchedSince: "600", message: "damage" });

  const all = joined(first, answer([598, 595, 200], { done: true }), newest(20));
  expect(ids(all)).toEqual(["800", "598", "595", "200"]);
  expect(all).toMatchObject({ searchedSince: undefined, message: "damage" });
});

test("each warning stays whole and comes once", () => {
  const next = answer([], { done: true, searchedSince: "400", warnings: ["too many; ask for less", "damage"] });
  expect(joined(first, next, newest(20)).message).toBe("damage; too many; ask for less");
});

test("a search is complete when its newest traces are certain", () => {
  const next = answer([500, 450], { done: true, searchedSince: "400", message: OUT_OF_TIME });
  expect(joined(first, next, newest(3)).searchedSince).toBeUndefined();
  expect(joined(first, next, newest(5)).searchedSince).toBe("400");
});

test("a stopped search keeps the traces that it has shown", () => {
  const running = joined(undefined, answer([800, 595, 300], { searchedSince: "600" }), newest(20));
  expect(ids(stopped(running))).toEqual(["800", "595", "300"]);
  expect(ids(divided(running, "a"))).toEqual(["800", "595", "300"]);
  expect(stopped(running, "busy")).toMatchObject({ done: true, searchedSince: "600", failure: "busy" });
});

test("the traces that a stopped search has found early come once, and do not end it", () => {
  const early = stopped(joined(undefined, answer([300, 200], { searchedSince: "600" }), newest(2)));
  const next = joined(early, answer([500], { done: true, searchedSince: "400" }), newest(2));
  expect([ids(next), next.searchedSince]).toEqual([["500", "300"], "400"]);

  const all = joined(next, answer([350, 300], { done: true }), newest(20));
  expect(ids(all)).toEqual(["500", "350", "300"]);
});

test("a failure is over once the search has gone on", () => {
  const all = joined(stopped(first, "busy"), answer([200], { done: true }), newest(20));
  expect([all.message, all.failure]).toEqual(["damage", undefined]);
});

test("of a trace that comes twice, the one with all its spans stays", () => {
  const full = { traceID: "595", startTimeUnixNano: "100", durationNanos: "505", spanSets: [] };
  const all = joined(first, { traces: [full], metrics: {}, done: true }, newest(20));
  expect(all.traces.slice(1)).toEqual([full]);
});

test("after a timeout, the slowest are searched in parts until the range is covered", () => {
  const requests = [];
  let found = divided(undefined, "a");

  for (const [durationNanos, searchedSince] of [["3", "700"], ["9", "500"], ["1", "300"], ["5"]] as const) {
    requests.push(restOf(found));
    const traces = [{ traceID: durationNanos, startTimeUnixNano: "800", durationNanos, spanSets: [] }];
    found = joined(found, { traces, metrics: {}, done: true, searchedSince }, { order: "slowest", limit: 2 });
  }

  expect(requests).toEqual([undefined, "700", "500", "300"].map((end) => ({ end, continuation: "a" })));
  expect([ids(found), restOf(found)]).toEqual([["9", "5"], undefined]);
});

test("parts of a search for the newest end once it has enough", () => {
  const early = joined(divided(undefined, "a"), answer([800], { done: true, searchedSince: "700" }), newest(2));
  expect(restOf(early)).toEqual({ end: "700", continuation: "a" });

  const all = joined(early, answer([600], { done: true, searchedSince: "500" }), newest(2));
  expect([ids(all), restOf(all)]).toEqual([["800", "600"], undefined]);
});
