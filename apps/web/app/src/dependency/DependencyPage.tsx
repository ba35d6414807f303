// The page of a database, queue or host: what changed, its curves, its statements or routes, its callers and durations.

import type { JSX } from "@solidjs/web";
import { createMemo, Show, untrack } from "solid-js";
import { href, param } from "../address";
import { breakdown, changes } from "../api/changes";
import { dependencies } from "../api/dependencies";
import type { Change, Dependency } from "../api/types";
import { gapsOf } from "../estimate";
import { Changes } from "../health/Changes";
import { createPacedLoad, createPacedRefinedLoad } from "../health/paced";
import { blames } from "../health/trouble";
import { Curves, Durations } from "../service/Curves";
import { dependencyHref } from "../services/NodeName";
import { EstimateNote } from "../ui/EstimateNote";
import { Choices, useTitle } from "../ui/parts";
import { Empty, Extrapolated, Loaded, Partial } from "../ui/states";
import { Callers } from "./Callers";
import { Statements } from "./Statements";
import "./dependency.css";

/** More would not fit into a row of choices. The map has them all. */
const OTHERS_MAX = 6;

const fullName = ({ system, host }: Dependency): string => [system, host].filter(Boolean).join(" at ");

function Title(props: { dependency: Dependency; all: Dependency[]; children: JSX.Element }): JSX.Element {
  const choiceOf = (other: Dependency) => ({
    label: fullName(other),
    href: dependencyHref(other),
    on: fullName(other) === fullName(props.dependency),
  });
  return (
    <div class="heading">
      <div class="identity">
        <h1>
          <i class="dot hollow" />
          <bdi>{fullName(props.dependency)}</bdi>
        </h1>
        <span class="soft">
          {props.dependency.type === "external" ? "host" : props.dependency.type}, as its callers see it
        </span>
        <Show when={props.all.length > 1}>
          <Choices label="Dependencies of this name" choices={props.all.slice(0, OTHERS_MAX).map(choiceOf)} />
        </Show>
      </div>
      {props.children}
      <a class="link" href={href("services", { around: props.dependency.host ?? props.dependency.system })}>
        On the map
      </a>
      <a class="link" href={href("search", { q: props.dependency.query })}>
        Its calls
      </a>
    </div>
  );
}

function Report(props: { dependency: Dependency; all: Dependency[] }): JSX.Element {
  const query = createMemo(() => props.dependency.query);
  const totals = createPacedRefinedLoad("counts", () => ({ q: query(), by: ["none"] }), breakdown);
  const overview = createPacedLoad("counts", () => ({}), changes);
  const own = (): Change[] => overview.value()?.changes.filter((change) => blames(change, props.dependency)) ?? [];

  return (
    <div class="overview service-page dependency-page">
      <div>
        <Title dependency={props.dependency} all={props.all}>
          <EstimateNote load={totals} />
        </Title>
        <Partial message={overview.error() && `Changes are not shown: ${overview.error()?.message}`} />
        <Show when={own().length > 0 && overview.value()}>
          {(answer) => <Changes changes={own()} timeline={answer().timeline} />}
        </Show>
        <Loaded load={totals} doing="Counting calls">
          {(answer) => (
            <>
              <Partial message={gapsOf(answer())} />
              <Show when={answer().rows[0]} fallback={<NoCalls dependency={props.dependency} />}>
                {(row) => (
                  <Curves counted="Calls" numbers={row()} timeline={answer().timeline} estimate={answer().estimate} />
                )}
              </Show>
            </>
          )}
        </Loaded>
      </div>
      <Show when={props.dependency.requests}>
        <Statements query={query()} type={props.dependency.type} />
        <Callers query={query()} />
        <Durations counted="Calls" query={query()} />
      </Show>
    </div>
  );
}

function NoCalls(props: { dependency: Dependency }): JSX.Element {
  return (
    <Show when={props.dependency.type === "queue"} fallback={<Empty title="The sample has no such calls" />}>
      <Empty title="No service sent it a message in this time">The map shows who asks it for messages.</Empty>
    </Show>
  );
}

function Absent(props: { name: string }): JSX.Element {
  return (
    <Empty title={props.name ? `No service called ${props.name} in this time` : "The URL names no dependency"}>
      {props.name && "Choose a longer time. "}
      <a class="link" href={href("services")}>
        Show the map
      </a>
    </Empty>
  );
}

export default function DependencyPage(): JSX.Element {
  // The view begins again for another dependency.
  const [name = "", system, type] = untrack(() => ["name", "system", "type"].map(param));
  useTitle(() => name);
  if (!name) return <Absent name="" />;

  const isMeant = (dependency: Dependency): boolean =>
    (!system || dependency.system === system) && (!type || dependency.type === type);
  // A link may have another spelling of the system, such as `mssql`.
  const chosen = (all: Dependency[]): Dependency | undefined => (all.length === 1 ? all[0] : all.find(isMeant));
  // A sample may lack a rare dependency, or one of its spellings, so the exact answer follows.
  const found = createPacedRefinedLoad("counts", () => ({ name }), dependencies);
  return (
    <Loaded load={found} doing="Finding its calls">
      {(answer) => (
        <>
          <Partial message={gapsOf(answer())} />
          <Extrapolated when={answer().extrapolated} />
          <Show
            when={chosen(answer().dependencies)}
            fallback={<Absent name={system ? `${system} at ${name}` : name} />}
          >
            {(dependency) => <Report dependency={dependency()} all={answer().dependencies} />}
          </Show>
        </>
      )}
    </Loaded>
  );
}
