// What the map says about requests whose caller is unknown.

import { expect, test } from "vitest";
import { type Node, unknownCallers } from "./calls";

const MAP = { seconds: 60, nodes: [], edges: [] };

function node(name: string, unjoined?: number): Node {
  return { name, unjoined, type: "service", query: "{ }", requests: 0, errors: 0, p50: null, p95: null };
}

test("the services with most unknown callers are named, and an estimate is marked", () => {
  const nodes = [node("a", 1), node("b", 1234), node("c"), node("d", 5), node("e", 2)];

  expect(unknownCallers(nodes, MAP)).toContain(
    "1,234 requests of b, 5 requests of d, 2 requests of e, and some of 1 other",
  );
  expect(unknownCallers(nodes, { ...MAP, extrapolated: true })).toContain("≈ 1,200 requests of b");
  expect(unknownCallers([node("c")], MAP)).toBeUndefined();
});
