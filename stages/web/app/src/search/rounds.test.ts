// How the answers of a search in several requests are joined.

import { expect, test } from "vitest";
import type { SearchProgress } from "../api/types";
import { divided, joined, nextPart, stopped, withAnswer } from "./rounds";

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

test("each warning stays whole and comes once, also from an earlier release", () => {
  const next = answer([], { done: true, searchedSince: "400", warnings: ["too many; ask for less", "damage"] });
  expect(joined(first, next, newest(20)).message).toBe("damage; too many; ask for less");
  expect(joined(first, answer([], { done: true, message: "a; b" }), newest(20)).warnings).toEqual(["damage", "a; b"]);
});

test("a search is complete when its newest traces are certain", () => {
  const next = answer([500, 450], { done: true, searchedSince: "400", message: OUT_OF_TIME });
  expect(joined(first, next, newest(3)).searchedSince).toBeUndefined();
  expect(joined(first, next, newest(5)).searchedSince).toBe("400");
});

test("a stopped search keeps the traces that it has shown", () => {
  const running = joined(undefined, answer([800, 595, 300], { searchedSince: "600" }), newest(20));
  expect(ids(stopped(running))).toEqual(["800", "595", "300"]);
  expect(ids(divided(running))).toEqual(["800", "595", "300"]);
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
  const range = { from: 100, to: 900 };
  const parts = [];
  let found = divided(undefined);

  for (const durationNanos of ["3", "9", "1", "5"]) {
    const part = nextPart(found, range);
    const traces = [{ traceID: durationNanos, durationNanos, spanSets: [] }];
    found = withAnswer(found, { traces, metrics: {}, done: true }, part, { order: "slowest", limit: 2 });
    parts.push([part?.start, found.searchedSince, part?.end].map((nanos) => nanos && Number(nanos) / 1e6));
  }

  expect(parts).toEqual([
    [700, 700, 900],
    [500, 500, 700],
    [300, 300, 500],
    [undefined, undefined, 300],
  ]);
  expect([ids(found), found.parts]).toEqual([["9", "5"], undefined]);
  expect(divided(divided(divided(divided(undefined)))).parts).toBe(64);
});

test("parts of a search for the newest end once it has enough", () => {
  const early = withAnswer(divided(undefined), answer([800], { done: true }), { start: "700", end: "900" }, newest(2));
  expect([early.searchedSince, early.parts]).toEqual(["700", 4]);

  const all = withAnswer(early, answer([600], { done: true }), { start: "500", end: "700" }, newest(2));
  expect([ids(all), all.searchedSince, all.parts]).toEqual([["800", "600"], undefined, undefined]);
});
