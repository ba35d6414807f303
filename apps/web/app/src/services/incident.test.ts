// What the map of an incident marks, shows and folds.

import { expect, test } from "vitest";
import type { Overview } from "../api/types";
import { annotated, type Graph, type Node } from "./calls";
import { ofIncident } from "./incident";
import { sliceOf, withChangedCalls } from "./slices";

const CALLS = ["web > account", "account > ledger", "ads > ledger", "chat > ledger", "ledger > pg", "ledger > redis"];
const INCIDENT = {
  kind: "slower",
  trouble: true,
  service: "ledger",
  affected: ["account", "web"],
  culprits: [{ kind: "service", service: "ledger" }],
};
const OVERVIEW = { services: [], changes: [INCIDENT] } as unknown as Overview;

/** Nodes, and the calls to them, take 10 ms unless `millis` names them. */
function mapOf(millis: Record<string, number> = {}): Graph {
  const numbersOf = (name: string) => ({ query: "{ }", requests: 300, errors: 0, p50: 1, p95: millis[name] ?? 10 });
  const edges = CALLS.map((call) => call.split(" > ")).map(([from = "", to = ""]) => ({ ...numbersOf(to), from, to }));
  const names = new Set(edges.flatMap(({ from, to }) => [from, to]));
  const nodes = [...names].map((name) => ({ ...numbersOf(name), name, type: "service" }));
  return annotated({ seconds: 300, nodes, edges, unjoined: 0 }, OVERVIEW);
}

function partsOf(millis: Record<string, number>): Record<"listed" | "drawn", Graph> {
  const map = withChangedCalls(mapOf(millis), sliceOf(mapOf()), sliceOf(mapOf(millis)));
  return ofIncident(map, map.nodes.find(({ isSource }) => isSource) as Node, OVERVIEW);
}

const callsOf = ({ edges }: Graph): string[] => edges.map(({ from, to }) => `${from} > ${to}`).sort();

test("all affected services are drawn, however far, and healthy neighbours are folded but listed", () => {
  const { drawn, listed } = partsOf({ ledger: 150 });

  expect(callsOf(drawn)).toEqual([
    "account > ledger",
    "ledger > other callees",
    "other callers > ledger",
    "web > account",
  ]);
  expect(drawn.nodes.find(({ name }) => name === "other callers")).toMatchObject({ requests: 600, around: "ledger" });
  expect(callsOf(listed)).toEqual(CALLS.toSorted());
});

test("the dependency that accounts for the delay of a culprit is marked, and one that is a little slower is not", () => {
  const { drawn } = partsOf({ ledger: 150, pg: 140, redis: 20 });

  const fromCulprit = drawn.edges.filter(({ from }) => from === "ledger");
  expect(fromCulprit.map(({ to, tone }) => [to, tone])).toEqual([
    ["pg", "changed"],
    ["redis", undefined],
  ]);
  expect(drawn.nodes.find(({ name }) => name === "pg")?.change).toBe("has slow calls");
});

test("more calls per request are marked only at a node that has changed", () => {
  const before = mapOf();
  const now = { ...before, edges: before.edges.map((edge) => ({ ...edge, perRequest: 3 })) };
  const far = { ...now, edges: now.edges.map((edge) => ({ ...edge, isAffected: false })) };

  const { edges } = withChangedCalls(far, sliceOf(before), sliceOf(now));
  expect(callsOf({ ...now, edges: edges.filter(({ rise }) => !rise) })).toEqual(["web > account"]);
});
