// Traces as a table. Where a query matches a span below the root, that span has a column.

import { createMemo, Index, type JSX, Show } from "solid-js";
import { countOf, durationOf, startOf } from "../api/search";
import type { FoundSpan, FoundTrace } from "../api/types";
import { attribute, textOf } from "../api/values";
import { count, duration, shortName } from "../format";
import { conditionsOf } from "../query/conditions";
import { Service, Time } from "../ui/parts";
import { Request, serviceOf } from "../ui/Request";
import { OwnTime } from "./OwnTime";

const matchOf = (trace: FoundTrace): FoundSpan | undefined => trace.spanSets[0]?.spans[0];
/** That of the matching span, if the search returned it. */
const matchedService = (trace: FoundTrace): string =>
  attribute(matchOf(trace)?.attributes, "service.name") ?? serviceOf(trace);

export const isFiltered = (query: string): boolean => conditionsOf(query)?.length !== 0;

export function Results(props: { traces: FoundTrace[]; query: string; isSlowest: boolean }): JSX.Element {
  const longest = createMemo(() => Math.max(...props.traces.map(durationOf), 1));
  const selects = (): boolean => /\|\s*select\s*\(/.test(props.query);
  const hasMatches = createMemo(
    () =>
      selects() ||
      (isFiltered(props.query) &&
        props.traces.some(
          (trace) => matchOf(trace)?.name !== trace.rootTraceName || matchedService(trace) !== serviceOf(trace),
        )),
  );
  const selected = (span: FoundSpan | undefined): string =>
    selects() ? (span?.attributes ?? []).map(({ key, value }) => `${key} = ${textOf(value)}`).join(", ") : "";
  return (
    <>
      <Show when={props.isSlowest && hasMatches()}>
        <OwnTime query={props.query} />
      </Show>
      <table class="results" aria-label="Traces">
        <thead>
          <tr>
            <th class="name">Request</th>
            <th class="wide service">Service</th>
            <Show when={hasMatches()}>
              <th class="wide match" classList={{ selects: selects() }}>
                Matching span
              </th>
              <th class="number">Span took</th>
            </Show>
            <th class="wide number">Spans</th>
            <th class="number" classList={{ wide: hasMatches() }}>
              Start
            </th>
            <th class="number">Trace took</th>
            <td class="wide length" />
          </tr>
        </thead>
        <tbody>
          <Index each={props.traces}>
            {(trace) => (
              <tr>
                <td class="cut">
                  <Request trace={trace()} atMatch={isFiltered(props.query)} />
                </td>
                <td class="cut wide">
                  <Service name={matchedService(trace())} />
                </td>
                <Show when={hasMatches()}>
                  <td class="cut wide">
                    {shortName(matchOf(trace())?.name ?? "")} <span class="soft">{selected(matchOf(trace()))}</span>
                  </td>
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
