// The callers and callees of a service.

import { For, type JSX, Show } from "solid-js";
import { href } from "../address";
import { serviceMap } from "../api/summaries";
import type { Overview } from "../api/types";
import { about } from "../estimate";
import { brief, ESTIMATED } from "../format";
import { hasTooFew, type Statistic } from "../health/evidence";
import { createPacedRefinedLoad } from "../health/paced";
import { isFailing } from "../health/trouble";
import {
  callsPerRequest,
  type Edge,
  estimateOfCounts,
  figuresOf,
  type Graph,
  remark,
  unknownCallers,
} from "../services/calls";
import { withDetails } from "../services/details";
import { EstimateNote } from "../ui/EstimateNote";
import { Service } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";

function Neighbour(props: { name: string; type: string | undefined; edge: Edge; map: Graph }): JSX.Element {
  const isService = (): boolean => props.type === "service" && props.name !== "";
  const calls = (): string => href("search", { q: props.edge.query });
  const isTooFew = (statistic: Statistic): boolean => hasTooFew(statistic, props.edge, props.map.estimate);
  return (
    <tr>
      <td class="cut">
        <a data-row href={isService() ? href("service", { name: props.name }) : calls()}>
          <Show when={props.type !== "service"} fallback={<Service name={props.name} />}>
            <i class="dot hollow" />
            <bdi>{props.name}</bdi> <span class="soft">{props.type}</span>
          </Show>
          <span class="soft">{remark(props.edge)}</span>
        </a>
      </td>
      <td class="number">
        <a class="amount" href={calls()} title="Show these calls">
          {about(brief(props.edge.requests), estimateOfCounts(props.map), props.edge.requests)}
        </a>
      </td>
      <td class="number wide">{callsPerRequest(props.edge, props.map.estimate)}</td>
      <td
        class="number"
        classList={{
          failing: isFailing(props.edge, props.map.estimate),
          soft: !props.edge.errors || isTooFew("errorShare"),
        }}
      >
        {figuresOf(props.edge, props.map).errors}
      </td>
      <td class="number" classList={{ soft: isTooFew("p95") }}>
        {figuresOf(props.edge, props.map).p95}
      </td>
    </tr>
  );
}

/** `end` is where the neighbours are on the edges. */
function Side(props: { map: Graph; service: string; end: "from" | "to"; title: string; none: string }): JSX.Element {
  const edges = (): Edge[] => props.map.edges.filter((it) => it[props.end === "to" ? "from" : "to"] === props.service);
  const typeOf = (name: string): string | undefined => props.map.nodes.find((node) => node.name === name)?.type;
  return (
    <Show
      when={edges().length}
      fallback={
        <p class="soft">{props.map.estimate ? `The sample has no ${props.title.toLowerCase()}.` : props.none}</p>
      }
    >
      <table aria-label={`${props.title}s`}>
        <thead>
          <tr>
            <th>{props.title}</th>
            <th class="number">Calls</th>
            <th class="number wide" title="Calls for each request that the caller served">
              Per request
            </th>
            <th class="number">Errors</th>
            <th class="number" title={ESTIMATED}>
              ≈ p95
            </th>
          </tr>
        </thead>
        <tbody>
          <For each={edges()}>
            {(it) => <Neighbour name={it[props.end]} type={typeOf(it[props.end])} edge={it} map={props.map} />}
          </For>
        </tbody>
      </table>
    </Show>
  );
}

export function Neighbours(props: { service: string; overview: Overview | undefined }): JSX.Element {
  const calls = createPacedRefinedLoad("traces", () => ({}), serviceMap);
  const load = withDetails(calls, () => props.overview, props.service);
  return (
    <section class="neighbours">
      <div class="heading">
        <h2>Callers and callees</h2>
        <EstimateNote load={load} />
        <a class="link" href={href("services", { around: props.service })}>
          On the map
        </a>
      </div>
      <Loaded load={load} doing="Following its calls">
        {(map) => (
          <>
            <Partial message={map().message} />
            <Side map={map()} service={props.service} end="from" title="Caller" none="No span shows a caller." />
            <Show
              when={unknownCallers(
                map().nodes.filter(({ name }) => name === props.service),
                map(),
              )}
            >
              {(sentence) => <p class="soft unjoined">{sentence()}</p>}
            </Show>
            <Side map={map()} service={props.service} end="to" title="Callee" none="No span shows a callee." />
          </>
        )}
      </Loaded>
    </section>
  );
}
