// Errors by origin and message. Those that made requests fail come first, and healed and ignored ones apart.

import type { JSX } from "@solidjs/web";
import { createMemo, For, Show } from "solid-js";
import { chosenRange, href } from "../address";
import { errors } from "../api/changes";
import type { WithComplete } from "../api/summaries";
import type { ErrorGroup, Errors, Overview } from "../api/types";
import { withoutPartialCounts } from "../charts/steps";
import { about, gapsOf, OF_UNKNOWN_SAMPLE } from "../estimate";
import { brief, counted, shortName } from "../format";
import { Outcome } from "../incident/answering";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Service } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { type Column, createTable, Export, Headings } from "../ui/table";
import { Answered } from "./Answered";
import { FirstTime, firstTimeOf, NewMark, Versions } from "./ErrorHistory";
import { Histories } from "./histories";
import { createIgnoring, type Ignoring } from "./ignoring";
import { createPacedRefinedLoad } from "./paced";
import { Minute } from "./parts";
import { Sparkline } from "./Sparkline";

const GROUPS_MAX = 100;
/** Rows that are shown at first. Healed and ignored errors are folded away. */
const FIRST = 5;

const LISTS = {
  errors: { name: "Errors by origin", heading: "Origin and message" },
  healed: { name: "Healed errors", heading: "Healed: the request succeeded" },
  ignored: { name: "Ignored errors", heading: "Ignored, but counted" },
};

type List = keyof typeof LISTS;
type Found = WithComplete<Errors>;

const unhealed = (group: ErrorGroup): number => Math.max(group.count - group.healed, 0);
const isHealed = (group: ErrorGroup): boolean => unhealed(group) === 0;
/** The number that orders its table. */
const shownCount = (group: ErrorGroup): number => unhealed(group) || group.healed;

/** Ignores the kind of a group, or undoes that. */
function IgnoreButton(props: { group: ErrorGroup; ignoring: Ignoring }): JSX.Element {
  const answer = () => props.ignoring.answerTo(props.group);
  const toggle = (): void => {
    const given = answer();
    if (given) props.ignoring.undo(given.id);
    else props.ignoring.ignore(props.group);
  };
  // The second half of a double click would hit the row that has moved into its place.
  return (
    <Show when={props.ignoring.mayAnswer() && props.group.service}>
      <button
        type="button"
        class="link ignore"
        title={answer() ? undefined : "Folds this kind of error away, and mutes its incidents unless it grows"}
        onClick={({ detail }) => detail < 2 && toggle()}
      >
        {answer() ? "Undo" : "Ignore"}
      </button>
    </Show>
  );
}

function Group(props: { group: ErrorGroup; found: Found; ignoring: Ignoring }): JSX.Element {
  const ignoredBy = () => props.ignoring.answerTo(props.group);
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
          <span class="reason">
            <NewMark group={props.group} />
            <bdi>{props.group.message || "no message"}</bdi>
          </span>
          <Show when={props.group.details?.length}>
            <bdi class="reason soft">{props.group.details?.join(", ")}</bdi>
          </Show>
        </a>
        <Versions group={props.group} />
        <Show when={ignoredBy()}>
          {(answer) => (
            <span class="reason soft">
              <Answered answer={answer()} />
            </span>
          )}
        </Show>
      </td>
      <td class="number">
        {written(shownCount(props.group))}
        <Show when={props.group.healed && !isHealed(props.group)}>
          <div class="soft">+ {written(props.group.healed)} healed</div>
        </Show>
      </td>
      <td class="wide">
        <Sparkline
          values={withoutPartialCounts(props.group.series, props.found)}
          timeline={props.found.timeline}
          isSampled={props.found.estimate !== undefined}
          floor={4}
          tone={isHealed(props.group) || ignoredBy() ? undefined : "failing"}
        />
      </td>
      <td class="number soft wide">
        <FirstTime group={props.group} />
        <br />
        {props.found.estimate ? "≈ " : ""}
        <Minute millis={Date.parse(props.group.last)} />
      </td>
      <td class="number">
        <Show when={props.group.traceID}>
          <a class="link" href={href(`trace/${props.group.traceID}`, { match: props.group.spanID ?? undefined })}>
            Trace
          </a>
        </Show>
        <IgnoreButton group={props.group} ignoring={props.ignoring} />
      </td>
    </tr>
  );
}

function columnsOf(list: List): Column<ErrorGroup>[] {
  return [
    {
      key: "origin",
      label: LISTS[list].heading,
      value: (group) => `${group.service} ${group.operation}: ${group.message}`,
    },
    {
      key: "errors",
      label: list === "errors" ? "Failed" : "Errors",
      class: "number",
      title: "Spans in which the error began",
      value: shownCount,
    },
    { key: "series", label: "Over time", class: "wide" },
    {
      key: "first",
      label: "First, last",
      class: "number wide",
      title: "The first within the retention, in any operation of its service, and the last in this time range",
      value: firstTimeOf,
    },
    {
      key: "trace_id",
      label: "Example",
      class: "number",
      value: (group) => group.traceID ?? undefined,
      sortable: false,
    },
  ];
}

/** The label of the button that shows the rest of a list. */
function restOf(list: List, groups: ErrorGroup[], isFolded: boolean): string {
  if (!isFolded) return `Show ${groups.length - FIRST} more`;

  const kinds = new Set(groups.map(({ kind }) => kind)).size;
  if (list === "healed") return `Show ${counted(kinds, "kind")} of error after which the request succeeded`;

  const errors = groups.reduce((sum, group) => sum + group.count, 0);
  return `Show ${counted(kinds, "ignored kind")} of error, which occurred ${counted(errors, "time")}`;
}

function Groups(props: {
  found: Found;
  list: List;
  ignoring: Ignoring;
  isFolded?: boolean;
  hasCsv?: boolean;
}): JSX.Element {
  const [limit, setLimit] = createListLength(props.list, props.isFolded ? 0 : FIRST);
  const listOf = (group: ErrorGroup): List => {
    if (props.ignoring.answerTo(group)) return "ignored";
    return isHealed(group) ? "healed" : "errors";
  };
  const groups = (): ErrorGroup[] =>
    props.found.groups
      .filter((group) => listOf(group) === props.list)
      .sort((a, b) => Number(a.cancelled ?? false) - Number(b.cancelled ?? false) || shownCount(b) - shownCount(a));
  const columns = columnsOf(props.list);
  const table = createTable(() => columns, groups, { answer: () => props.found });
  return (
    <Show when={groups().length}>
      <Show when={limit() > 0}>
        <table class="origins" aria-label={LISTS[props.list].name}>
          <Headings columns={columns} sorting={props.found.more ? undefined : table} />
          <tbody>
            <For each={table.rows().slice(0, limit())} keyed={false}>
              {(group) => <Group group={group()} found={props.found} ignoring={props.ignoring} />}
            </For>
          </tbody>
        </table>
        <Show when={props.hasCsv && !props.found.more}>
          <Export
            name={props.list === "healed" ? "healed errors" : "errors"}
            label={props.list === "healed" ? "CSV of healed" : undefined}
            table={table}
          />
        </Show>
      </Show>
      <Show when={groups().length > limit()}>
        <button type="button" class="link show-all" onClick={() => setLimit(Infinity)}>
          {restOf(props.list, groups(), props.isFolded ?? false)}
        </button>
      </Show>
    </Show>
  );
}

/** Takes the time before the first data out of the complete one. Without an overview, only errors show data. */
function withDataStart(answer: Found, overview: Overview | undefined): Found {
  const firstError = Math.min(...answer.groups.map((group) => Date.parse(group.first)));
  const from = overview ? overview.comparedSinceMs : firstError;
  if (!from || from <= answer.complete.from) return answer;

  return { ...answer, complete: { ...answer.complete, from } };
}

function inNamespace(answer: Found, namespace: string | undefined): Found {
  return { ...answer, groups: answer.groups.filter((group) => !namespace || group.namespace === namespace) };
}

/** The overview tells when the data begins. */
export function ErrorGroups(props: {
  service?: string;
  namespace?: string;
  overview: Overview | undefined;
}): JSX.Element {
  // Whether an error is new depends on the range.
  const histories = createMemo(() => {
    chosenRange();
    return new Histories();
  });
  const load = createPacedRefinedLoad(
    "traces",
    () => ({ service: props.service, limit: GROUPS_MAX, extrapolate: true }),
    async (range, params, signal): Promise<Found> => {
      const ask = (history: boolean) => errors(range, { ...params, history }, signal);
      // An exact scan is rare, and too costly to repeat for a history.
      return params.sample ? histories().add(range, ask) : histories().keep(await ask(true));
    },
  );
  // An error that was just ignored stays in view, with its undo.
  const [, setIgnoredLimit] = createListLength("ignored", 0);
  const ignoring = createIgnoring(() => setIgnoredLimit(Infinity));
  const shown = (answer: Found): Found => withDataStart(inNamespace(answer, props.namespace), props.overview);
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
              <Groups found={shown(answer())} list="errors" ignoring={ignoring} hasCsv={!props.service} />
              <Groups
                found={shown(answer())}
                list="healed"
                ignoring={ignoring}
                isFolded={!props.service}
                hasCsv={!props.service}
              />
              <Groups found={shown(answer())} list="ignored" ignoring={ignoring} isFolded />
              <div class="answering">
                <Outcome answering={ignoring} />
              </div>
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
