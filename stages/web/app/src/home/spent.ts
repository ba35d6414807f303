// Where one kind of request spends its time, from the tree of the mean request.

import type { Explanation } from "../api/types";

type Node = Explanation["tree"][number];

export interface Spent {
  /** Shares from 0 to 1: that of `most`, then the rest by service, the largest first. */
  services: { name: string; share: number }[];
  /** The row of the tree with the most time. */
  most: Node;
  share: number;
}

/** Nothing if the sample has no such request. */
export function spentBy(tree: Node[], service: string, operation: string): Spent | undefined {
  const roots = tree.filter((node) => node.depth === 0 && node.service === service);
  // The tree adds the route or host to a span that is named only `GET`.
  const exact = roots.filter(({ name }) => name === operation);
  const own = exact.length ? exact : roots.filter(({ name }) => name.startsWith(`${operation} `));
  const times = new Map<string, number>();
  let [isInside, total] = [false, 0];
  let most: Node | undefined;
  for (const node of tree) {
    if (node.depth === 0) isInside = own.includes(node);
    if (!isInside || node.background) continue;
    times.set(node.service, (times.get(node.service) ?? 0) + node.window.ms);
    total += node.window.ms;
    if (node.window.ms > (most?.window.ms ?? 0)) most = node;
  }
  if (!most) return undefined;
  times.set(most.service, (times.get(most.service) ?? 0) - most.window.ms);
  const rest = [...times].filter(([, ms]) => ms > 0).map(([name, ms]) => ({ name, share: ms / total }));
  const share = most.window.ms / total;
  return { services: [{ name: most.service, share }, ...rest.sort((a, b) => b.share - a.share)], most, share };
}
