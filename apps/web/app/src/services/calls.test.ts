// What the map says about requests whose caller is unknown, or of which a sample has few.

import { expect, test } from "vitest";
import type { Overview } from "../api/types";
import {
  annotated,
  around,
  failures,
  figuresOf,
  type Graph,
  type Node,
  rateAndLatency,
  shortHost,
  unknownCallers,
} from "./calls";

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

test("a dependency that causes trouble is marked as its source, with the edges of those that suffer", () => {
  const numbers = { query: "{ }", requests: 1, errors: 0, p50: 1, p95: 1 };
  const nodes = [
    { ...numbers, name: "shop", type: "service" },
    ...["a", "b"].map((host) => ({ ...numbers, name: `redis at ${host}`, type: "database", system: "redis", host })),
  ];
  const edges = nodes.slice(1).map(({ name }) => ({ ...numbers, from: "shop", to: name }));
  const change = {
    kind: "slower",
    trouble: true,
    service: "shop",
    dependency: "b",
    affected: [],
    figure: "slower",
    culprits: [{ kind: "dependency", dependency: "b" }],
  };
  const overview = { services: [], changes: [change] } as unknown as Overview;

  const map = annotated({ ...MAP, nodes, edges, unjoined: 0 }, overview);
  expect(map.nodes.map(({ isSource }) => isSource)).toEqual([undefined, undefined, true]);
  expect(map.edges.map(({ tone }) => tone)).toEqual([undefined, "changed"]);
});

test("the map marks the culprits of an incident: a service without a symptom, or only a link", () => {
  const numbers = { query: "{ }", requests: 1, errors: 0, p50: 1, p95: 1 };
  const nodes = ["web", "pay"].map((name) => ({ ...numbers, name, type: "service" }));
  const edges = [{ ...numbers, from: "web", to: "pay" }];
  const marks = (service: string, culprit: object): unknown[] => {
    const changes = [{ kind: "errors", trouble: true, service, affected: [], culprits: [culprit] }];
    const map = annotated({ ...MAP, nodes, edges, unjoined: 0 }, { services: [], changes } as unknown as Overview);
    return [...map.nodes.map(({ change }) => change), map.edges[0]?.tone];
  };

  expect(marks("pay", { kind: "service", service: "pay" })).toEqual([undefined, "harms its callers", undefined]);
  expect(marks("web", { kind: "link", caller: "web", service: "pay" })).toEqual([undefined, undefined, "failing"]);
});

test("a long host keeps the labels that tell it from others", () => {
  const hosts = ["pg.shop.svc.cluster.local", "orders.c9akciq32.eu-west-1.rds.amazonaws.com", "192.168.100.200"];
  expect(hosts.map(shortHost)).toEqual(["pg.shop", "orders.c9akciq32", "192.168.100.200"]);
});

test("a few sampled calls have no error share, no p95 and no colour", () => {
  const edge = { from: "a", to: "b", query: "{ }", requests: 18 * 64, errors: 2 * 64, p50: 7e6, p95: 1e7 };
  const map = { ...MAP, edges: [edge], unjoined: 0 };
  const exact = annotated(map);
  const estimated = annotated({ ...map, estimate: { oneIn: 64 } });

  expect(figuresOf(edge, estimated)).toEqual({ rate: "≈ 20 /s", errors: "too few", p50: "≈ 7 ms", p95: "too few" });
  expect(rateAndLatency(edge, estimated)).toBe("≈ 20 /s");
  expect(failures(edge, estimated)).toBe("some fail");
  expect(failures({ ...edge, errors: 0 }, estimated)).toBe("few sampled");
  expect([exact, estimated].map(({ edges }) => edges[0]?.tone)).toEqual(["failing", undefined]);
});

test("a few failures colour no edge, whatever their share", () => {
  const toneOf = (errors: number, requests: number) => {
    const edges = [{ from: "a", to: "b", query: "{ }", requests, errors, p50: 1, p95: 1 }];
    return annotated({ ...MAP, edges, unjoined: 0 }).edges[0]?.tone;
  };

  expect([toneOf(1, 4), toneOf(3, 3), toneOf(5, 20)]).toEqual([undefined, undefined, "failing"]);
});

test("trouble spreads through a queue, and the surroundings of a worker have its producer", () => {
  const numbers = { query: "{ }", requests: 1, errors: 0, p50: 1, p95: 1 };
  const nodes = [
    ...["shop", "worker", "archive"].map((name) => ({ ...numbers, name, type: "service" })),
    { ...numbers, name: "jobs", type: "queue", queue: "jobs", system: "rabbitmq", host: "broker" },
  ];
  const edges = [
    { ...numbers, from: "shop", to: "jobs" },
    ...["worker", "archive"].map((to) => ({ ...numbers, from: "jobs", to, redeliveries: 0 })),
  ];
  const during = (change: object) => {
    const changes = [{ kind: "slower", trouble: true, affected: [], ...change }];
    return annotated({ seconds: 60, nodes, edges, unjoined: 0 }, { services: [], changes } as unknown as Overview);
  };
  const sources = (map: Graph) => map.nodes.filter(({ isSource }) => isSource).map(({ name }) => name);

  const slowWorker = during({
    service: "worker",
    affected: ["shop"],
    culprits: [{ kind: "service", service: "worker" }],
  });
  expect(sources(slowWorker)).toEqual(["worker"]);
  expect(slowWorker.edges.map(({ tone }) => tone)).toEqual(["changed", "changed", undefined]);
  expect(around(slowWorker, "worker").nodes.map(({ name }) => name)).toEqual(["shop", "worker", "jobs"]);

  const slowBroker = during({
    service: "shop",
    dependency: "broker",
    culprits: [{ kind: "dependency", dependency: "broker" }],
  });
  expect(sources(slowBroker)).toEqual(["jobs"]);
  expect(slowBroker.edges.map(({ tone }) => tone)).toEqual(["changed", undefined, undefined]);
});
