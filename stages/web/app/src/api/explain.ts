// How requests differ from a baseline, and why.

import { href, type Range } from "../address";
import { inEnvironment, withoutEnvironment } from "../environment";
import { BASELINE_PARAMETERS, type Question } from "../explain/question";
import { readTime } from "../time";
import { during } from "./http";
import { getCounted } from "./summaries";
import type { Explanation } from "./types";

export function explain(range: Range, question: Question, signal?: AbortSignal): Promise<Explanation> {
  const [q, baselineQuery] = [
    inEnvironment(question.q),
    question.baselineQuery && inEnvironment(question.baselineQuery),
  ];
  return getCounted("/api/explain", { ...during(range), ...question, q, baselineQuery }, signal);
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
