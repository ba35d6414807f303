// Traces as a table. Where a query matches a span below the root, that span has a column.

import { createMemo, Index, type JSX, Show } from "solid-js";
import { go, hrefWith } from "../address";
import { countOf, durationOf, startOf } from "../api/search";
import type { FoundSpan, FoundTrace } from "../api/types";
import { attribute } from "../api/values";
import { count, duration, shortName } from "../format";
import { conditionsOf, quote } from "../query/conditions";
import { SERVICE } from "../query/known";
import { sortedBy } from "../query/table";
import { AttributeMenu } from "../ui/AttributeMenu";
import { Service, Time } from "../ui/parts";
import { Request, serviceOf } from "../ui/Request";
import { type Column, Headings, nextSort, type Sorting } from "../ui/table";

const matchOf = (trace: FoundTrace): FoundSpan | undefined => trace.spanSets[0]?.spans[0];
/** That of the matching span, if the search returned it. */
const matchedService = (trace: FoundTrace): string =>
  attribute(matchOf(trace)?.attributes, "service.name") ?? serviceOf(trace);

const isFiltered = (query: string): boolean => conditionsOf(query)?.length !== 0;
const slowestSpans = (): string => hrefWith({ view: "spans", ...sortedBy("duration") });

function columnsOf(hasMatches: boolean): Column<FoundTrace>[] {
  const ofMatch = [
    { key: "match", label: "Matching span", class: "wide match" },
    { key: "matchDuration", label: "Span took", class: "number", sortable: true },
  ];
  return [
    { key: "name", label: "Request", class: "name", sortable: true },
    { key: "service", label: "Service", class: "wide service", sortable: true },
    ...(hasMatches ? ofMatch : []),
    { key: "spans", label: "Spans", class: "wide number", sortable: true },
    { key: "start", label: "Start", class: hasMatches ? "wide number" : "number", sortable: true },
    { key: "duration", label: "Trace took", class: "number", sortable: true },
  ];
}

function Value(props: { attribute: string; value: string | undefined; children: JSX.Element }): JSX.Element {
  return (
    <td class="cut wide">
      <div class="with-menu">
        <span class="cut">{props.children}</span>
        <AttributeMenu attribute={props.attribute} literal={props.value && quote(props.value)} />
      </div>
    </td>
  );
}

export function Results(props: { traces: FoundTrace[]; query: string; isSlowest: boolean }): JSX.Element {
  const longest = createMemo(() => Math.max(...props.traces.map(durationOf), 1));
  const isBelowRoot = (trace: FoundTrace): boolean =>
    matchOf(trace)?.name !== trace.rootTraceName || matchedService(trace) !== serviceOf(trace);
  const hasMatches = createMemo(() => isFiltered(props.query) && props.traces.some(isBelowRoot));

  const sorting: Sorting = {
    sort: () => ({ key: props.isSlowest ? "duration" : "start", ascending: false }),
    sortBy: (key) => {
      const { ascending } = nextSort(sorting.sort(), key, key === "name" || key === "service");
      go(key === "matchDuration" ? slowestSpans() : hrefWith(sortedBy(key, ascending)));
    },
  };
  return (
    <>
      <Show when={props.isSlowest && hasMatches()}>
        <p class="soft basis">
          Ordered by the time of the whole trace.{" "}
          <a class="link" href={slowestSpans()}>
            Show the slowest matching spans
          </a>
        </p>
      </Show>
      <table class="results" aria-label="Traces">
        <Headings columns={columnsOf(hasMatches())} sorting={sorting}>
          <td class="wide length" />
        </Headings>
        <tbody>
          <Index each={props.traces}>
            {(trace) => (
              <tr>
                <td class="cut">
                  <Request trace={trace()} atMatch={isFiltered(props.query)} />
                </td>
                <Value attribute={SERVICE} value={matchedService(trace())}>
                  <Service name={matchedService(trace())} />
                </Value>
                <Show when={hasMatches()}>
                  <Value attribute="name" value={matchOf(trace())?.name}>
                    {shortName(matchOf(trace())?.name ?? "")}
                  </Value>
                  <td class="number">
                    {Number(matchOf(trace())?.startTimeUnixNano)
                      ? duration(Number(matchOf(trace())?.durationNanos ?? 0))
                      : "no start"}
                  </td>
                </Show>
                <td class="wide number soft">{count(countOf(trace(), "spanCount"))}</td>
                <td class="number soft" classList={{ wide: hasMatches() }}>
                  <Time millis={startOf(trace())} />
                </td>
                <td class="number">{duration(durationOf(trace()))}</td>
                <td class="wide">
                  <i style={{ width: `${(durationOf(trace()) / longest()) * 100}%` }} />
                </td>
              </tr>
            )}
          </Index>
        </tbody>
      </table>
    </>
  );
}
