// What the map and the table of calls share. Owns: what is noted on nodes and edges, and which part of a map is shown.

import type { Change, MapEdge, MapNode, Overview, ServiceMap } from "../api/types";
import { about, aboutCount, aboutCounted, type Estimate, OF_UNKNOWN_SAMPLE } from "../estimate";
import { counted, digits, duration, percent, rate } from "../format";
import { hasTooFew, type Statistic, TOO_FEW } from "../health/evidence";
import { blames, errorShare, isFailing, type Tone, toneOf } from "../health/trouble";

/** The page adds nodes and edges that have fallen silent. They have no durations. */
type MaybeSilent<T> = Omit<T, "p50" | "p95"> & Record<"p50" | "p95", number | null>;
/** What nodes and edges have in common. */
export type Requests = Pick<Edge, "requests" | "errors" | "p50" | "p95" | "query">;

/** `change` says how a service has changed; `isSource` that no other service is the cause. */
export type Node = MaybeSilent<MapNode> & {
  change?: string;
  tone?: Tone;
  isSource?: boolean;
  isSilent?: boolean;
  /** The namespace that it stands for. */
  opens?: string;
  /** The node for whose other neighbours it stands. */
  around?: string;
  /** What either has, such as `12 services`. */
  contents?: string;
  /** The sums of the deliveries of a queue, if it has any. */
  delivered?: { requests: number; errors: number; redeliveries: number };
};
export type Edge = MaybeSilent<MapEdge> & {
  /** The number of calls for each request that the caller served, without those outside of requests. */
  perRequest?: number;
  /** The same before a change and now, if it has risen. */
  rise?: { before: number; now: number };
  /** The services at the other side of the queue that is one of its ends. */
  farSide?: string[];
  /** Whether its calls are those in which a consumer asks a queue for messages. */
  isFetch?: boolean;
  /** Whether it is known only from before a service fell silent. */
  isFormer?: boolean;
  /** The namespace at one of its ends, if it is a sum of edges. */
  opens?: string;
  /** The node at one of its ends, if it is the sum of its other calls. */
  around?: string;
  /** Whether an incident has spread along it, or has changed it. */
  isAffected?: boolean;
  tone?: Tone;
};

export interface Graph extends Omit<ServiceMap, "nodes" | "edges" | "unjoined"> {
  nodes: Node[];
  edges: Edge[];
}

/** A larger map is unreadable, and its layout takes too long. */
export const NODES_MAX = 200;
export const EDGES_MAX = 300;
/** From this many calls per request, or this factor, an edge says so: it may be a loop or retries. */
export const REPEATED = 1.5;
/** An IP address has fewer. */
const HOST_LETTERS_MAX = 18;
/** A sentence names this many services. */
const NAMED_MAX = 3;

export const edgeKey = ({ from, to }: Edge): string => JSON.stringify([from, to]);

export function callsPerRequest({ rise, perRequest, requests }: Edge, estimate?: Estimate): string {
  if (rise) return `${rise.before.toFixed(1)} → ${rise.now.toFixed(1)}`;
  return perRequest ? about(digits(perRequest), estimate, requests) : "";
}

/** What follows the name of a caller or callee in a table. */
export function remark({ isFetch, isFormer, queued, farSide, redeliveries, requests, outsideRequests }: Edge): string {
  if (isFormer) return " before the silence";
  if (isFetch) return " fetches from it";
  if (outsideRequests && outsideRequests >= requests) return " outside of requests";
  if (redeliveries) return ` ${percent(redeliveries / requests)} delivered again`;
  return queued && !farSide ? " by queue" : "";
}

/** An edge as a sentence without numbers. */
export function whoCallsWhom({ from, to, farSide, isFetch, redeliveries }: Edge): string {
  const verb = isFetch || redeliveries !== undefined ? "delivers to" : farSide ? "sends to" : "calls";
  return `${from || "no service"} ${verb} ${to || "no service"}`;
}

/** The broker of a dependency or a queue, as a mute names it. */
export function brokerOf({ system, host }: Pick<MapNode, "system" | "host">): string | undefined {
  return system && host && host !== system ? `${system} at ${host}` : (system ?? host);
}

/** The first labels of a long host name: the later ones are those of its cluster or provider. */
export function shortHost(host: string): string {
  const labels = host.replace(/\.svc(\..*)?$/, "").split(".");
  while (labels.length > 1 && labels.join(".").length > HOST_LETTERS_MAX) labels.pop();
  return labels.join(".");
}

/** Whether a host says more than its system: `postgres` does not, unless there are several `postgresql`. */
export function hasTellingHost({ name, system, host }: Pick<MapNode, "name" | "system" | "host">): boolean {
  if (!system || !host || host === system) return false;
  return !system.startsWith(host) || name !== system;
}

/** The numbers of a node or an edge, as they are shown. */
export function figuresOf(calls: Requests, map: Graph): Record<"rate" | "errors" | "p50" | "p95", string> {
  const written = (text: string): string => about(text, map.estimate, calls.requests);
  const timeOf = (nanos: number | null): string => (nanos === null || !calls.requests ? "–" : duration(nanos));
  const ifSupported = (statistic: Statistic, text: string): string =>
    calls.requests > 0 && hasTooFew(statistic, calls, map.estimate) ? TOO_FEW : written(text);

  return {
    rate: written(rate(calls.requests / map.seconds)),
    errors: ifSupported("errorShare", percent(errorShare(calls))),
    p50: ifSupported("p50", timeOf(calls.p50)),
    p95: ifSupported("p95", timeOf(calls.p95)),
  };
}

/** The label of a node or an edge. It has no heading that would explain "too few", so such a p95 is left out. */
export function rateAndLatency(calls: Requests, map: Graph): string {
  const { rate, p95 } = figuresOf(calls, map);
  return p95 === TOO_FEW || calls.p95 === null ? rate : `${rate} · ${p95}`;
}

/** The label for the errors of a node or an edge. One sampled failure shows that there are some, but not how many. */
export function failures(calls: Requests, map: Graph): string {
  const { errors } = figuresOf(calls, map);
  if (errors === TOO_FEW) return calls.errors ? "some fail" : "few sampled";
  return calls.errors || map.estimate ? `${errors} fail` : "no errors";
}

/** Requests, errors and latency as a sentence. */
export function described(calls: Requests, map: Graph): string {
  const { rate, errors, p95 } = figuresOf(calls, map);
  const ofErrors = errors === TOO_FEW ? "too few sampled for an error share" : `${errors} errors`;
  const ofLatency = p95 === TOO_FEW ? "too few sampled for a p95" : `p95 ${p95}`;
  return calls.p95 === null ? `${rate}, ${ofErrors}` : `${rate}, ${ofErrors}, ${ofLatency}`;
}

/** The messages of a queue as a sentence. */
export function describedQueue({ requests, errors, delivered }: Node, map: Graph): string {
  const messages = (count = 0): string => aboutCount(count, estimateOfCounts(map));
  return [
    `${messages(requests)} sent${errors ? ` (${messages(errors)} failed)` : ""}`,
    `${messages(delivered?.requests)} delivered`,
    `${messages(delivered?.redeliveries)} delivered again`,
    `${messages(delivered?.errors)} failed in a consumer`,
  ].join(", ");
}

/** What the counts of a map are estimated from, if anything: spans may have been sampled before they were stored. */
export function estimateOfCounts(map: Graph): Estimate | undefined {
  return map.estimate ?? (map.extrapolated ? OF_UNKNOWN_SAMPLE : undefined);
}

/** A sentence on the requests of some nodes that are in no edge; none if all are in one. */
export function unknownCallers(nodes: Node[], map: Graph): string | undefined {
  const affected = nodes.filter(({ unjoined }) => unjoined).sort((a, b) => Number(b.unjoined) - Number(a.unjoined));
  if (!affected.length) return undefined;

  const counts = affected
    .slice(0, NAMED_MAX)
    .map(
      ({ name, unjoined }) =>
        `${aboutCounted(Number(unjoined), estimateOfCounts(map), "request")} of ${name || "no service"}`,
    );
  const others =
    affected.length > NAMED_MAX ? `, and some of ${counted(affected.length - NAMED_MAX, "other service")}` : "";
  return `No caller was found for ${counts.join(", ")}${others}. Browsers and load balancers often send no spans.`;
}

/** The node with a name. Links name a dependency by its host, which is the same in any range. */
export function nodeNamed(nodes: Node[], name: string | undefined): Node | undefined {
  if (name === undefined) return undefined;
  return nodes.find((node) => node.name === name) ?? nodes.find(({ host, system }) => (host ?? system) === name);
}

/** Whether a service, or one of its instances, is a culprit. */
function blamesService(change: Change, name: string, namespace: string | undefined): boolean {
  const culprits = change.culprits.filter(({ kind }) => kind !== "link");
  return culprits.some((culprit) => culprit.service === name && culprit.namespace === namespace);
}

/** A stall of the watcher has no place on the map. */
export const isTroubleOnMap = ({ trouble, kind }: Change): boolean => trouble && kind !== "unwatched";

/** Whether a change names a node as its cause, or as the end of the link that is. */
export function isBlamed(node: Node, change: Change): boolean {
  return blamesService(change, node.service ?? node.name, node.namespace) || blames(change, node);
}

/** The names of the services that have changed with it. Namesakes have their namespace. */
export function servicesOf({ service, namespace, affected, affectedNamesakes }: Change): string[] {
  return [namespace ? `${namespace}/${service}` : service, ...affected, ...(affectedNamesakes ?? [])];
}

/** The map with what changed. A service that fell silent stays on it. */
export function annotated(map: ServiceMap, overview?: Overview): Graph {
  const nodes = new Map<string, Node>(map.nodes.map((node) => [node.name, node]));
  const troubles = overview?.changes.filter(isTroubleOnMap) ?? [];
  for (const { name, query, trends, lastSeenMs } of overview?.services ?? []) {
    const isDivided = map.nodes.some(({ service }) => service === name);

    for (const namespace of new Set([undefined, ...trends.map((trend) => trend.namespace)])) {
      const trend = trends.find((trend) => trend.namespace === namespace);
      const isSilent = namespace ? trend?.kind === "silent" : !!lastSeenMs;
      const change = isSilent ? "sends no spans" : trend?.figure.replace(` in ${namespace}`, "");
      if (!change) continue;

      // The map knows only the namesakes that have spans in its range.
      const identity =
        namespace && (isDivided || isSilent) ? { name: `${namespace}/${name}`, service: name, namespace } : { name };
      const node = nodes.get(identity.name) ?? {
        ...identity,
        query,
        type: "service",
        requests: 0,
        errors: 0,
        p50: null,
        p95: null,
      };
      const isSource = troubles.some((trouble) => blamesService(trouble, name, namespace));
      nodes.set(node.name, { ...node, change, tone: trend && toneOf(trend), isSource, isSilent });
    }
  }

  for (const node of map.nodes) {
    // A culprit need not have a symptom of its own. If a link is to blame, neither of its ends is.
    const isCulprit = (change: Change): boolean =>
      node.type === "service"
        ? blamesService(change, node.service ?? node.name, node.namespace)
        : blames(change, node) && change.culprits[0]?.kind !== "link";
    const trouble = troubles.find(isCulprit);
    if (!trouble || nodes.get(node.name)?.change) continue;

    // The figure of the change is that of the caller.
    const change = trouble.kind === "slower" ? "slows its callers" : "harms its callers";
    nodes.set(node.name, { ...node, change, tone: toneOf(trouble), isSource: true });
  }

  for (const { name, queue } of map.nodes) {
    if (queue) nodes.set(name, { ...(nodes.get(name) as Node), delivered: deliveriesOf(map, name) });
  }

  const edges = map.edges.map((edge): Edge => {
    const caller = nodes.get(edge.from);
    const producers = caller?.queue
      ? map.edges.filter(({ to }) => to === edge.from).map(({ from }) => from)
      : undefined;
    const consumers = nodes.get(edge.to)?.queue
      ? map.edges.filter(({ from }) => from === edge.to).map(({ to }) => to)
      : undefined;
    const served = caller?.type === "service" && caller.requests;
    const spread = troubles.find((change) => {
      const affected = [...change.affected, ...(change.affectedNamesakes ?? [])];
      const services = servicesOf(change);
      if (blames(change, nodes.get(edge.to))) return services.includes(edge.from);

      const hasSpread = (from: string, to: string): boolean =>
        change.culprits.some((link) => link.caller === from && link.service === to) ||
        (affected.includes(from) && services.includes(to));
      return (producers ?? [edge.from]).some((from) => (consumers ?? [edge.to]).some((to) => hasSpread(from, to)));
    });
    const tone = isFailing(edge, map.estimate) ? "failing" : spread && toneOf(spread);
    return {
      ...edge,
      perRequest: served ? (edge.requests - (edge.outsideRequests ?? 0)) / served : undefined,
      tone,
      isAffected: spread !== undefined,
      isFetch: caller?.type === "queue" && edge.redeliveries === undefined,
      farSide: producers ?? consumers,
    };
  });
  return { ...map, seconds: secondsWithData(map, overview), nodes: [...nodes.values()], edges };
}

function deliveriesOf(map: ServiceMap, queue: string): Node["delivered"] {
  const edges = map.edges.filter(({ from, redeliveries }) => from === queue && redeliveries !== undefined);
  const sum = (key: "requests" | "errors" | "redeliveries"): number =>
    edges.reduce((total, edge) => total + (edge[key] ?? 0), 0);
  if (!edges.length) return undefined;

  return { requests: sum("requests"), errors: sum("errors"), redeliveries: sum("redeliveries") };
}

/** The node that has caused the worst incident. */
export function sourceOfIncident(map: Graph, overview: Overview | undefined): Node | undefined {
  const sources = map.nodes.filter(({ isSource }) => isSource);
  const worst = overview?.changes.find(isTroubleOnMap);
  if (!worst) return undefined;

  return sources.find((node) => isBlamed(node, worst)) ?? nodeNamed(map.nodes, worst.service);
}

/** Rates count from the first data, as on the start page. */
function secondsWithData(map: ServiceMap, overview: Overview | undefined): number {
  const sending = overview?.services.filter(({ rate }) => rate > 0) ?? [];
  const beganLate = sending.length > 0 && sending.every(({ curves }) => curves.rate[0] === null);
  return beganLate ? Math.max(...sending.map(({ requests, rate }) => requests / rate)) : map.seconds;
}

/** A node with its callers, what it calls, and the far sides of its queues; without a name, all. */
export function around(map: Graph, name: string | undefined): Graph {
  if (name === undefined) return map;
  const isNear = ({ from, to, farSide }: Edge): boolean => from === name || to === name || !!farSide?.includes(name);
  const edges = map.edges.filter(isNear);
  const names = new Set([name, ...edges.flatMap(({ from, to }) => [from, to])]);
  return { ...map, nodes: map.nodes.filter((node) => names.has(node.name)), edges };
}

/** The part that is drawn: trouble first, then the busiest. It is ordered by name, so that it keeps its layout. */
export function drawnPart(map: Graph): Graph {
  const trouble = (it: Node | Edge): number => Number(isFailing(it, map.estimate) || it.tone !== undefined);
  const urgent = (a: Node | Edge, b: Node | Edge): number => trouble(b) - trouble(a) || b.requests - a.requests;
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
    estimate: map.estimate,
    nodes: map.nodes.filter(({ name }) => names.has(name)).sort((a, b) => a.name.localeCompare(b.name)),
    edges: edges.sort((a, b) => a.from.localeCompare(b.from) || a.to.localeCompare(b.to)),
  };
}
