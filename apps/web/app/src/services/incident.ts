// The part of a large map that an incident touches. The healthy neighbours of its source are folded, so that none of
// them pushes an affected node out of view.

import type { Overview } from "../api/types";
import { counted } from "../format";
import { around, type Edge, type Graph, isBlamed, isTroubleOnMap, type Node, servicesOf } from "./calls";
import { sumOf } from "./namespaces";

/** The names of the nodes that the incident of a source blames or harms, and of its neighbours in trouble. */
function touchedNames(map: Graph, source: Node, overview: Overview | undefined): Set<string> {
  const changes = overview?.changes.filter(isTroubleOnMap) ?? [];
  const incidents = changes.filter((change) => isBlamed(source, change) || servicesOf(change)[0] === source.name);

  const culprits = map.nodes.filter((node) => incidents.some((incident) => isBlamed(node, incident)));
  const links = incidents.flatMap(({ culprits }) => culprits).filter(({ kind }) => kind === "link");
  const troubled = around(map, source.name).edges.filter(({ tone }) => tone);
  const names = new Set([
    source.name,
    ...incidents.flatMap(servicesOf),
    ...culprits.map(({ name }) => name),
    ...links.flatMap(({ caller, service }) => [caller, service].filter((name) => name !== undefined)),
    ...troubled.flatMap(({ from, to }) => [from, to]),
  ]);

  const throughQueues = map.edges.filter(
    ({ from, to, farSide }) => (names.has(from) || names.has(to)) && farSide?.some((name) => names.has(name)),
  );
  const queues = map.nodes.filter(
    ({ name, queue }) => queue && throughQueues.some(({ from, to }) => from === name || to === name),
  );
  return new Set([...names, ...queues.map(({ name }) => name)]);
}

/** One node for several callers of the source, or for several that it calls, with the sum of their calls. */
function foldedNeighbours(source: string, edges: Edge[], side: "from" | "to"): { node: Node; edge: Edge } {
  const name = side === "from" ? "other callers" : "other callees";
  const sum = { ...sumOf(edges), around: source };
  return {
    node: { ...sum, name, type: "group", contents: counted(edges.length, "node") },
    edge: { ...sum, from: source, to: source, [side]: name },
  };
}

/** `listed` has the calls between all that is touched, and all calls of the source. `drawn` folds its healthy ones. */
export function ofIncident(
  map: Graph,
  source: Node,
  overview: Overview | undefined,
): Record<"listed" | "drawn", Graph> {
  const touched = touchedNames(map, source, overview);
  const inner = map.edges.filter(({ from, to }) => touched.has(from) && touched.has(to));
  const callers = map.edges.filter(({ from, to }) => to === source.name && !touched.has(from));
  const callees = map.edges.filter(({ from, to }) => from === source.name && !touched.has(to));

  const graphOf = (edges: Edge[], added: Node[] = []): Graph => {
    const names = new Set([...touched, ...edges.flatMap(({ from, to }) => [from, to])]);
    return { ...map, nodes: [...map.nodes.filter(({ name }) => names.has(name)), ...added], edges };
  };

  const single = [callers, callees].filter((edges) => edges.length === 1).flat();
  const folds = [
    ...(callers.length > 1 ? [foldedNeighbours(source.name, callers, "from")] : []),
    ...(callees.length > 1 ? [foldedNeighbours(source.name, callees, "to")] : []),
  ];
  return {
    listed: graphOf([...inner, ...callers, ...callees]),
    drawn: graphOf(
      [...inner, ...single, ...folds.map(({ edge }) => edge)],
      folds.map(({ node }) => node),
    ),
  };
}
