// Errors by origin and message. Those that made requests fail come first, and those that were healed apart.

import { Index, type JSX, Match, Show, Switch } from "solid-js";
import { href, type Range } from "../address";
import { errors } from "../api/changes";
import type { WithComplete } from "../api/summaries";
import type { ErrorGroup, Errors, Overview } from "../api/types";
import { withoutPartialCounts } from "../charts/steps";
import { about, gapsOf, OF_UNKNOWN_SAMPLE } from "../estimate";
import { brief, counted, shortName } from "../format";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Service } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { type Column, createTable, Export, Headings } from "../ui/table";
import { reachesEdge } from "./onset";
import { createPacedRefinedLoad } from "./paced";
import { Minute } from "./parts";
import { Sparkline } from "./Sparkline";

const GROUPS_MAX = 100;
/** Rows that are shown at first. Healed errors are folded away. */
const FIRST = 5;

/** `beginsWith` tells what the complete time begins with, unless that is the range. */
type Found = WithComplete<Errors> & { beginsWith?: "data" | "firstError" };

const unhealed = (group: ErrorGroup): number => Math.max(group.count - group.healed, 0);
const isHealed = (group: ErrorGroup): boolean => unhealed(group) === 0;
/** The number that orders its table. */
const shownCount = (group: ErrorGroup): number => unhealed(group) || group.healed;

function Times(props: { group: ErrorGroup; found: Found }): JSX.Element {
  const mark = (): string => (props.found.estimate ? "≈ " : "");
  const read = (): Range => ({ from: props.found.complete.from, to: props.found.timeline.endMs });
  return (
    <>
      <Switch>
        <Match when={!reachesEdge(props.group, read())}>
          {mark()}
          <Minute millis={Date.parse(props.group.first)} />
        </Match>
        <Match when={props.found.beginsWith === "data"}>
          <span title="They occur from the first stored spans on">all along</span>
        </Match>
        <Match when={props.found.beginsWith === "firstError"}>
          <span title="The stored spans may begin there, too">
            by <Minute millis={Date.parse(props.group.first)} />
          </span>
        </Match>
        <Match when={true}>
          before <Minute millis={props.found.complete.from} />
        </Match>
      </Switch>
      <br />
      {mark()}
      <Minute millis={Date.parse(props.group.last)} />
    </>
  );
}

function Group(props: { group: ErrorGroup; found: Found }): JSX.Element {
  const written = (errors: number): string =>
    about(brief(errors), props.found.estimate ?? (props.found.extrapolated ? OF_UNKNOWN_SAMPLE : undefined));
  return (
    <tr>
      <td class="cut">
        <a
          data-row
          href={href("search", { q: props.group.query })}
          title={[props.group.message, ...(props.group.details ?? [])].join("\n")}
        >
          <Service name={props.group.service} />{" "}
          <bdi class="soft">
            {shortName(props.group.operation)}
            {props.group.hosts && ` → ${props.group.hosts.join(", ")}`}
          </bdi>
          <bdi class="reason">{props.group.message || "no message"}</bdi>
          <Show when={props.group.details?.length}>
            <bdi class="reason soft">{props.group.details?.join(", ")}</bdi>
          </Show>
        </a>
      </td>
      <td class="number">
        {written(shownCount(props.group))}
        <Show when={props.group.healed && !isHealed(props.group)}>
          <div class="soft">+ {written(props.group.healed)} healed</div>
        </Show>
      </td>
      <td class="wide">
        <Sparkline
          values={withoutPartialCounts(props.group.series ?? [], props.found)}
          timeline={props.found.timeline}
          isSampled={props.found.estimate !== undefined}
          floor={4}
          tone={isHealed(props.group) ? undefined : "failing"}
        />
      </td>
      <td class="number soft wide">
        <Times group={props.group} found={props.found} />
      </td>
      <td class="number">
        <Show when={props.group.traceID}>
          <a class="link" href={href(`trace/${props.group.traceID}`, { match: props.group.spanID ?? undefined })}>
            Trace
          </a>
        </Show>
      </td>
    </tr>
  );
}

function columnsOf(healed: boolean): Column<ErrorGroup>[] {
  return [
    {
      key: "origin",
      label: healed ? "Healed: the request succeeded" : "Origin and message",
      value: (group) => `${group.service} ${group.operation}: ${group.message}`,
    },
    {
      key: "errors",
      label: healed ? "Errors" : "Failed",
      class: "number",
      title: "Spans in which the error began",
      value: shownCount,
    },
    { key: "series", label: "Over time", class: "wide" },
    { key: "first", label: "First, last", class: "number wide", value: (group) => group.first },
    {
      key: "trace_id",
      label: "Example",
      class: "number",
      value: (group) => group.traceID ?? undefined,
      sortable: false,
    },
  ];
}

function Groups(props: { found: Found; healed: boolean; isFolded?: boolean }): JSX.Element {
  const [limit, setLimit] = createListLength(props.healed ? "healed" : "errors", props.isFolded ? 0 : FIRST);
  const groups = (): ErrorGroup[] =>
    props.found.groups
      .filter((group) => isHealed(group) === props.healed)
      .sort((a, b) => Number(a.cancelled ?? false) - Number(b.cancelled ?? false) || shownCount(b) - shownCount(a));
  const columns = columnsOf(props.healed);
  const table = createTable(() => columns, groups, { answer: () => props.found });
  return (
    <Show when={groups().length}>
      <Show when={limit() > 0}>
        <table class="origins" aria-label={props.healed ? "Healed errors" : "Errors by origin"}>
          <Headings columns={columns} sorting={props.found.more ? undefined : table} />
          <tbody>
            <Index each={table.rows().slice(0, limit())}>
              {(group) => <Group group={group()} found={props.found} />}
            </Index>
          </tbody>
        </table>
        <Show when={!props.found.more}>
          <Export
            name={props.healed ? "healed errors" : "errors"}
            label={props.healed ? "CSV of healed" : undefined}
            table={table}
          />
        </Show>
      </Show>
      <Show when={groups().length > limit()}>
        <button type="button" class="link show-all" onClick={() => setLimit(Infinity)}>
          {props.isFolded
            ? `Show ${counted(groups().length, "kind")} of error after which the request succeeded`
            : `Show ${groups().length - FIRST} more`}
        </button>
      </Show>
    </Show>
  );
}

/** Takes the time before the first data out of the complete one. Without an overview, only errors show data. */
function withDataStart(answer: WithComplete<Errors>, overview: Overview | undefined): Found {
  const firstError = Math.min(...answer.groups.map((group) => Date.parse(group.first)));
  const from = overview ? overview.comparedSinceMs : firstError;
  if (!from || from <= answer.complete.from) return answer;

  return { ...answer, beginsWith: overview ? "data" : "firstError", complete: { ...answer.complete, from } };
}

function inNamespace(answer: WithComplete<Errors>, namespace: string | undefined): WithComplete<Errors> {
  return { ...answer, groups: answer.groups.filter((group) => !namespace || group.namespace === namespace) };
}

/** The overview tells when the data begins. */
export function ErrorGroups(props: {
  service?: string;
  namespace?: string;
  overview: Overview | undefined;
}): JSX.Element {
  const load = createPacedRefinedLoad(
    "traces",
    () => ({ service: props.service, limit: GROUPS_MAX, extrapolate: true }),
    errors,
  );
  const shown = (answer: WithComplete<Errors>): Found =>
    withDataStart(inNamespace(answer, props.namespace), props.overview);
  return (
    <section>
      <div class="heading">
        <h2>{props.service ? "Errors that began here" : "Errors, by where they began"}</h2>
        <EstimateNote load={load} />
      </div>
      <Loaded load={load} doing="Grouping errors">
        {(answer) => (
          <>
            <Partial message={gapsOf(answer())} />
            <Show
              when={shown(answer()).groups.length || answer().more}
              fallback={<p class="soft">No errors in {answer().estimate ? "the sample" : "this time"}.</p>}
            >
              <Groups found={shown(answer())} healed={false} />
              <Groups found={shown(answer())} healed={true} isFolded={!props.service} />
            </Show>
            <Show when={answer().more}>
              <p class="soft show-all">Only the {GROUPS_MAX} most frequent errors are listed.</p>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}
