// How requests differ from a baseline, and why. `pipeline/formats/api/src/explain.rs` describes the fields.

import { href, type Range } from "../address";
import { inEnvironment, withoutEnvironment } from "../environment";
import { BASELINE_PARAMETERS, type Question } from "../explain/question";
import { readTime } from "../time";
import { during, getJson } from "./http";
import type { SentencePart } from "./sentence";
import type { Comparison } from "./summaries";

export interface Explanation {
  summary: string;
  summaryParts?: SentencePart[];
  verdict: "changed" | "unchanged" | "tooFew" | "described";
  window: Side;
  baseline?: Side;
  baselineName: string;
  minDurationMs?: number;
  findings: Finding[];
  restMs: number;
  suspects: { service: string; score: number }[];
  tree: Node[];
  attributes: Comparison;
  notes: string[];
  message?: string;
}

export interface Side {
  query: string;
  startMs: number;
  endMs: number;
  requests: number;
  sampled: number;
  meanMs: number;
  errorShare: number;
}

export interface Finding {
  kind: string;
  service: string;
  summary: string;
  summaryParts?: SentencePart[];
  detail?: string;
  significant: boolean;
  figure: string;
  changeMs: number;
  share: number;
  sinceMs?: number;
  who?: { attribute: string; value: string; condition: string; summary: string };
  query: string;
  example?: Example;
  baselineExample?: Example;
  nodes: number[];
}

export interface Example {
  traceId: string;
  spanId: string;
}

export interface Node {
  depth: number;
  kind: "operation" | "statement" | "between" | "queue" | "rest";
  service: string;
  name: string;
  background: boolean;
  window: NodeValues;
  baseline?: NodeValues;
}

export interface NodeValues {
  calls: number;
  ms: number;
  errors: number;
}

export function explain(range: Range, question: Question, signal?: AbortSignal): Promise<Explanation> {
  const [q, baselineQuery] = [
    inEnvironment(question.q),
    question.baselineQuery && inEnvironment(question.baselineQuery),
  ];
  return getJson("explain", { ...during(range), ...question, q, baselineQuery }, signal);
}

/** The URL of the view that answers a question. Without times, it has the range of the page. */
export function explainHref({ start, end, ...question }: Question): string {
  return href("explain", {
    ...question,
    ...(start && end ? { from: readTime(start, Date.now()), to: readTime(end, Date.now()) } : {}),
    ...(BASELINE_PARAMETERS.some((name) => question[name]) ? {} : { baseline: "none" }),
    q: withoutEnvironment(question.q),
    baselineQuery: withoutEnvironment(question.baselineQuery),
  });
}
