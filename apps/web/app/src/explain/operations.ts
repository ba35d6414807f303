// The mean request of each operation. The API's values are means over all requests; these are over one operation.

import type { Explanation, Finding, NodeValues, Side, TreeNode } from "../api/types";
import type { Estimate } from "../estimate";

export type SideName = "baseline" | "window";
export type Sides<T> = Record<SideName, T>;

export interface Call {
  node: TreeNode;
  children: Call[];
  own: Sides<NodeValues>;
  /** Its calls for each call of the row above. Findings count loops so, too. */
  repeats: Sides<number>;
  /** With the time and errors of its descendants, but without the time of those that it does not wait for. */
  total: Sides<NodeValues>;
  /** The first significant finding that is about it. */
  finding: Finding | undefined;
  /** The position of the first such finding in its subtree; infinite if there is none. */
  rank: number;
}

const NOTHING: NodeValues = { calls: 0, ms: 0, errors: 0 };
const both = <T>(of: (side: SideName) => T): Sides<T> => ({ baseline: of("baseline"), window: of("window") });

/** The root of each operation, that of the first finding first. */
export function operationsOf({ tree, findings }: Pick<Explanation, "tree" | "findings">): Call[] {
  let next = 0;
  const siblings = (depth: number, parent?: TreeNode, root?: TreeNode): Call[] => {
    const calls: Call[] = [];
    for (let node = tree[next]; node && node.depth >= depth; node = tree[next])
      calls.push(call(node, parent ?? node, root ?? node));
    return calls;
  };
  const call = (node: TreeNode, parent: TreeNode, root: TreeNode): Call => {
    const place = findings.findIndex(({ significant, nodes }) => significant && nodes.includes(next));
    next += 1;
    const children = siblings(node.depth + 1, node, root);
    const own = both((side) => {
      const [{ calls, ms, errors }, share] = [node[side] ?? NOTHING, root[side]?.calls || 1];
      return { calls: calls / share, ms: ms / share, errors: errors / share };
    });
    const repeats = both((side) => (node[side]?.calls ?? 0) / (parent[side]?.calls || 1));
    const awaited = children.filter((child) => child.node.background === node.background);
    const total = both((side) => ({
      calls: own[side].calls,
      ms: awaited.reduce((sum, child) => sum + child.total[side].ms, own[side].ms),
      errors: children.reduce((sum, child) => sum + child.total[side].errors, own[side].errors),
    }));
    const rank = Math.min(place < 0 ? Infinity : place, ...children.map((child) => child.rank));
    return { node, children, own, repeats, total, finding: findings[place], rank };
  };
  return siblings(0).sort((a, b) => (a.rank === b.rank ? 0 : a.rank - b.rank));
}

/** Findings and rows have the times of one operation, so a mean of several says that it is one. */
export function ofAll({ tree }: Pick<Explanation, "tree">): string {
  return tree.filter(({ depth }) => depth === 0).length > 1 ? " of all operations" : "";
}

/** Nothing if all requests of the side were read. */
export function estimateOf(side: Side | undefined): Estimate | undefined {
  if (!side || side.sampled >= side.requests) return undefined;
  return { oneIn: side.requests / side.sampled, margin: side.margin };
}

/** How far chance moves the difference of the two means, in milliseconds. */
export function noiseOf({ window, baseline }: Pick<Explanation, "window" | "baseline">): number {
  const margins = [window, baseline].map((side) => (side ? side.meanMs * side.margin : 0));
  return Math.hypot(...margins);
}

/** A call and its descendants, depth first, without those of folded calls. */
export function rowsOf(call: Call, isFolded?: (call: Call) => boolean): Call[] {
  return [call, ...(isFolded?.(call) ? [] : call.children.flatMap((child) => rowsOf(child, isFolded)))];
}

export const isWait = ({ node }: Call): boolean => node.kind === "between" || node.kind === "queue";

/** The CSS class of a finding: red for errors, amber for other harm. */
export function toneOf(finding: Finding | undefined): "failing" | "worse" | "plain" {
  if (!finding?.significant || ["faster", "time", "missingCall"].includes(finding.kind)) return "plain";
  return finding.kind === "errors" || finding.kind === "refusals" ? "failing" : "worse";
}
