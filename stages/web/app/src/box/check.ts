// The query of the URL, and what the server finds wrong with it: docs/reference/api/search.md#checking-a-query.

import { createRoot } from "solid-js";
import { param, path, range } from "../address";
import { during, getJson, hasCode } from "../api/http";
import { createLoad } from "../load";
import { type Check, type Finding, findingOf } from "../query/finding";
import { isWords } from "../query/words";

/** The views of the query in the search box. */
export const QUERY_VIEWS = ["search", "explain", "compare"];
export const hasQuery = (): boolean => QUERY_VIEWS.includes(path());
export const query = (): string => (hasQuery() && param("q")?.trim()) || "";
export const words = (): string => (hasQuery() && param("words")) || "";

// The view reports a server that fails. Without a check there is only no correction.
const check = createRoot(() =>
  createLoad(
    () =>
      query() && !words() && !isWords(query()) ? { q: query(), range: range(), tenant: param("tenant") } : undefined,
    async ({ q, range }, signal) => findingOf(q, await getJson<Check>("search/check", { q, ...during(range) }, signal)),
  ),
);

export const finding = (): Finding | undefined => (check.value()?.query === query() ? check.value() : undefined);

/** Whether the search box explains this error, or is about to, so that the view need not show it. */
export const isExplained = (error: Error | undefined): boolean =>
  hasCode(error, "invalid_query") && (check.loading() || finding()?.refused === true);
