// What the map and the table of calls share. Owns: when errors stand out, and which part of a map is shown.

import type { Requests, ServiceMap } from "../api/summaries";
import { duration, percent, rate } from "../format";

export type Node = ServiceMap["nodes"][number];
export type Edge = ServiceMap["edges"][number];

export const NODE_HEIGHT = 68;
/** A larger map is unreadable, and its layout takes too long. */
export const NODES_MAX = 200;
export const EDGES_MAX = 300;

export const errorShare = ({ errors, requests }: Requests): number => (requests ? errors / requests : 0);
/** Nearly everything fails now and then. Marks for that would hide those that matter. */
export const isFailing = (calls: Requests): boolean => errorShare(calls) >= 0.01;
export const timeOf = (nanos: number | null): string => (nanos === null ? "–" : duration(nanos));

/** Requests, errors and latency as a sentence. */
export function described(calls: Requests, seconds: number): string {
  return `${rate(calls.requests / seconds)}, ${percent(errorShare(calls))} errors, p95 ${timeOf(calls.p95)}`;
}

/** A node with its callers and what it calls; without a name, all. */
export function around(map: ServiceMap, name: string | undefined): ServiceMap {
  if (name === undefined) return map;
  const edges = map.edges.filter(({ from, to }) => from === name || to === name);
  const names = new Set([name, ...edges.flatMap(({ from, to }) => [from, to])]);
  return { ...map, nodes: map.nodes.filter((node) => names.has(node.name)), edges };
}

/** The part that is drawn: failing calls first, then the busiest. It is ordered by name, so that it keeps its layout. */
export function drawnPart(map: ServiceMap): ServiceMap {
  const urgent = (a: Requests, b: Requests): number => +isFailing(b) - +isFailing(a) || b.requests - a.requests;
  const [names, edges] = [new Set<string>(), [] as Edge[]];
  for (const edge of map.edges.toSorted(urgent)) {
    const added = [...new Set([edge.from, edge.to])].filter((name) => !names.has(name));
    if (edges.length === EDGES_MAX || names.size + added.length > NODES_MAX) continue;
    for (const name of added) names.add(name);
    edges.push(edge);
  }
  // A node whose calls were left out would seem to have none.
  const connected = new Set(map.edges.flatMap((edge) => [edge.from, edge.to]));
  for (const { name } of map.nodes.toSorted(urgent)) {
    if (names.size < NODES_MAX && !connected.has(name)) names.add(name);
  }
  return {
    seconds: map.seconds,
    nodes: map.nodes.filter(({ name }) => names.has(name)).sort((a, b) => a.name.localeCompare(b.name)),
    edges: edges.sort((a, b) => a.from.localeCompare(b.from) || a.to.localeCompare(b.to)),
  };
}
