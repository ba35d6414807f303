// The view "who calls whom?". Owns: its request, its states, and the table of calls, which says in text what is drawn.

import { createMemo, For, type JSX, Show } from "solid-js";
import { go, href, hrefWith, param, range } from "../address";
import { changes } from "../api/changes";
import { serviceMap } from "../api/summaries";
import { aboutCount } from "../estimate";
import { count, ESTIMATED } from "../format";
import { hasTooFew } from "../health/evidence";
import { isFailing } from "../health/trouble";
import { createLoad, createRefinedLoad } from "../load";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Failed, useTitle } from "../ui/parts";
import { Empty, Extrapolated, Loaded, Partial } from "../ui/states";
import {
  around,
  callsPerRequest,
  type Edge,
  estimateOfCounts,
  figuresOf,
  type Graph,
  nodeNamed,
  remark,
  unknownCallers,
} from "./calls";
import { Drawing } from "./Drawing";
import { withDetails } from "./details";
import { NodeName } from "./NodeName";
import "./services.css";

/** Rows that are shown at first. */
const FIRST = 300;

export default function Services(): JSX.Element {
  useTitle(() => "Map");
  const calls = createRefinedLoad(range, (range, sample, signal) => serviceMap(range, { sample }, signal));
  const overview = createLoad(range, (range, signal) => changes(range, {}, signal));
  const load = withDetails(calls, overview.value);
  const names = createMemo(() =>
    (load.value()?.nodes ?? []).map(({ name }) => name).sort((a, b) => a.localeCompare(b)),
  );
  const chosen = createMemo(() => nodeNamed(load.value()?.nodes ?? [], param("around"))?.name);
  return (
    <section class="who-calls">
      <div class="heading">
        <h1>Who calls whom?</h1>
        <EstimateNote load={load}>
          <Show when={load.value()?.nodes.length}>
            <p class="soft wide">
              Rate · estimated p95. Colour marks trouble. Point at a node or a line for its calls.
            </p>
          </Show>
        </EstimateNote>
        <Show when={load.value()?.nodes.length}>
          <select
            class="field"
            aria-label="Part of the map"
            onChange={({ target }) => go(hrefWith({ around: target.value }))}
          >
            <option value="" selected={chosen() === undefined}>
              All services
            </option>
            <For each={names().filter(Boolean)}>
              {(name) => (
                <option value={name} selected={name === chosen()}>
                  {name}
                </option>
              )}
            </For>
          </select>
        </Show>
      </div>
      <Loaded load={load} doing="Following the calls between services">
        {(map) => (
          <div class="parts" classList={{ stale: load.loading() }}>
            <Partial message={map().message} />
            <Show when={overview.error()}>
              {(error) => <Partial message={`Changes are not marked: ${error().message}`} />}
            </Show>
            <Extrapolated when={map().extrapolated} />
            <Show when={map().nodes.length > 0} fallback={<NoServices />}>
              <Drawing map={around(map(), chosen())} />
              <Show
                when={around(map(), chosen()).edges.length > 0}
                fallback={map().estimate ? <Empty title="The sample has no such calls" /> : <NoCalls />}
              >
                <Calls map={around(map(), chosen())} />
              </Show>
              <Show when={unknownCallers(around(map(), chosen()).nodes, map())}>
                {(sentence) => <p class="soft unjoined">{sentence()}</p>}
              </Show>
            </Show>
          </div>
        )}
      </Loaded>
    </section>
  );
}

function NoServices(): JSX.Element {
  return (
    <Empty title="No service sent spans in this time">
      Choose a longer time, or{" "}
      <a class="link" href={href("")}>
        send a first trace
      </a>
      .
    </Empty>
  );
}

function NoCalls(): JSX.Element {
  return (
    <Empty title="No calls in this time">
      A call shows when a span has its parent in another service. Check that callers pass on the header{" "}
      <code>traceparent</code>.
    </Empty>
  );
}

function Calls(props: { map: Graph }): JSX.Element {
  const [length, setLength] = createListLength("calls", FIRST);
  const nodes = createMemo(() => new Map(props.map.nodes.map((node) => [node.name, node])));
  const calls = (requests: number): string => aboutCount(requests, estimateOfCounts(props.map));
  const fails = (edge: Edge): boolean => isFailing(edge, props.map.estimate);
  return (
    <div class="calls">
      <table aria-label="Calls, the most frequent first">
        <thead>
          <tr>
            <th>Caller</th>
            <th>Called</th>
            <th class="number wide">Calls</th>
            <th class="number wide">Rate</th>
            <th class="number wide" title="Calls for each request that the caller served">
              Per request
            </th>
            <th class="number">Errors</th>
            <th class="number wide" title={ESTIMATED}>
              ≈ p50
            </th>
            <th class="number" title={ESTIMATED}>
              ≈ p95
            </th>
          </tr>
        </thead>
        <tbody>
          <For each={props.map.edges.slice(0, length())}>
            {(edge) => (
              <tr>
                <td class="cut">
                  <a data-row href={href("search", { q: edge.query })} title={`${edge.from} calls ${edge.to}`}>
                    <NodeName name={edge.from} node={nodes().get(edge.from)} />
                    <span class="unseen"> calls {edge.to}</span>
                  </a>
                </td>
                <td class="cut">
                  <NodeName name={edge.to} node={nodes().get(edge.to)} />
                  <span class="soft wide">{remark(edge)}</span>
                </td>
                <td class="number wide">{calls(edge.requests)}</td>
                <td class="number wide">{figuresOf(edge, props.map).rate}</td>
                <td class="number wide">{callsPerRequest(edge, props.map.estimate)}</td>
                <td class="number" classList={{ error: fails(edge), soft: !fails(edge) }}>
                  <Show when={fails(edge)}>
                    <Failed />
                  </Show>
                  {figuresOf(edge, props.map).errors}
                </td>
                <td class="number wide" classList={{ soft: hasTooFew("p50", edge, props.map.estimate) }}>
                  {figuresOf(edge, props.map).p50}
                </td>
                <td class="number" classList={{ soft: hasTooFew("p95", edge, props.map.estimate) }}>
                  {figuresOf(edge, props.map).p95}
                </td>
              </tr>
            )}
          </For>
        </tbody>
      </table>
      <Show when={props.map.edges.length > length()}>
        <button type="button" class="link" onClick={() => setLength(Infinity)}>
          Show all {count(props.map.edges.length)} rows
        </button>
      </Show>
    </div>
  );
}
