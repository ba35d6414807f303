// The newest or the slowest traces, which appear while the search runs.

import type { JSX } from "@solidjs/web";
import { Show } from "solid-js";
import { params, range } from "../address";
import { ROLE_COLUMNS } from "../api/roles";
import type { Search } from "../api/search";
import type { Suggestion } from "../api/types";
import { count, counted } from "../format";
import { conditionsOf, isFailure, withStage } from "../query/conditions";
import { SERVICE } from "../query/known";
import { hidesHealthChecks, withoutHousekeeping } from "../query/scope";
import { Suggestions } from "../ui/Suggestions";
import { Empty, Loaded, Partial } from "../ui/states";
import { chosen } from "./choices";
import { Listing, Nothing } from "./Listing";
import { WithPlan } from "./PlanNote";
import { Reach, type SearchLoad } from "./Reach";
import { Results } from "./Results";
import { type Found, isUnfinished } from "./rounds";
import { isPlainList } from "./traces";

const order = (): Search["order"] => (chosen().sort === "duration" ? "slowest" : "newest");

/**
 * The table shows the service of a matching span, and for errors its message. A search that hides health checks
 * computes roles in any case, so it also selects those that name a request.
 */
function searchFor(query: string): string {
  const conditions = conditionsOf(query);
  if (!conditions) return query;

  const columns = [
    ...(conditions.length ? [SERVICE] : []),
    ...(conditions.some(isFailure) ? ["statusMessage"] : []),
    ...(hidesHealthChecks(params(), query) ? ROLE_COLUMNS : []),
  ];
  const listed = withoutHousekeeping(query, params());
  return columns.length ? withStage(listed, `select(${columns.join(", ")})`) : listed;
}

/** The user has not asked for these columns, so a suggested query does not have them. */
function withoutColumns(suggestions: Suggestion[] = []): Suggestion[] {
  return suggestions.map(({ query, ...rest }) => ({ ...rest, query: query?.replace(/ \| select\([^)]*\)$/, "") }));
}

/** The search for the URL; none if that asks for other rows, columns or orders than a search has. */
export function streamedSearch(): Search | undefined {
  const { q, sort = "start", ascending, limit } = chosen();
  if (!isPlainList(chosen()) || ascending || !["start", "duration"].includes(sort)) return undefined;
  return { q: searchFor(q), order: order(), range: range(), limit, hints: true };
}

function titleOf(found: Found): string {
  const traces = found.traces.length;
  if (!found.done || isUnfinished(found)) return `${counted(traces, "trace")} so far`;
  return traces < chosen().limit ? counted(traces, "trace") : `The ${count(traces)} ${order()} traces`;
}

function NoTraces(props: { found: Found; load: SearchLoad }): JSX.Element {
  return (
    <>
      <Reach load={props.load} />
      <Show when={!isUnfinished(props.found)} fallback={<Empty title="No trace matches so far" />}>
        <Nothing suggestions={withoutColumns(props.found.suggestions)} />
      </Show>
    </>
  );
}

export function Streamed(props: { load: SearchLoad }): JSX.Element {
  return (
    <WithPlan load={props.load}>
      <Loaded load={props.load} doing="Searching">
        {(found) => (
          <>
            <Partial message={found().message} />
            <Show when={found().traces.length} fallback={<NoTraces found={found()} load={props.load} />}>
              <Suggestions suggestions={withoutColumns(found().suggestions)} notice />
              <Listing title={titleOf(found())} hasMore={found().traces.length >= chosen().limit}>
                <Reach load={props.load} />
                <div class={{ stale: props.load.loading() && !props.load.unfinished() }}>
                  <Results traces={found().traces} />
                </div>
              </Listing>
            </Show>
          </>
        )}
      </Loaded>
    </WithPlan>
  );
}
