// Errors by origin and message. Those that made requests fail come first, and those that were healed apart.

import { createSignal, Index, type JSX, Show } from "solid-js";
import { href, MINUTE, range } from "../address";
import { errors } from "../api/changes";
import type { ErrorGroup, Errors, Timeline } from "../api/types";
import { brief, lasting, shortName } from "../format";
import { Service } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { createPacedLoad } from "./paced";
import { Minute } from "./parts";
import { Sparkline } from "./Sparkline";

const GROUPS_MAX = 100;
/** Rows of each table that are shown at first. */
const FIRST = 5;
/** Errors need full traces, so of a longer range only the end is read, until the user asks for all. */
const RECENT = 6 * 60 * MINUTE;

const unhealed = (group: ErrorGroup): number => group.count - group.healed;
const isHealed = (group: ErrorGroup): boolean => unhealed(group) === 0;

function Group(props: { group: ErrorGroup; timeline: Timeline }): JSX.Element {
  return (
    <tr>
      <td class="cut">
        <a data-row href={href("search", { q: props.group.query })} title={props.group.message}>
          <Service name={props.group.service} />{" "}
          <bdi class="soft">
            {shortName(props.group.operation)}
            {props.group.hosts && ` → ${props.group.hosts.join(", ")}`}
          </bdi>
          <bdi class="reason">{props.group.message || "no message"}</bdi>
        </a>
      </td>
      <td class="number">
        {brief(props.group.count)}
        <Show when={props.group.healed && !isHealed(props.group)}>
          <div class="soft">{brief(props.group.healed)} healed</div>
        </Show>
      </td>
      <td class="wide">
        <Sparkline
          values={props.group.series ?? []}
          timeline={props.timeline}
          floor={4}
          tone={isHealed(props.group) ? undefined : "failing"}
        />
      </td>
      <td class="number soft wide">
        <Minute millis={Date.parse(props.group.first)} />
        <br />
        <Minute millis={Date.parse(props.group.last)} />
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

function Groups(props: { found: Errors; healed: boolean }): JSX.Element {
  const [all, setAll] = createSignal(false);
  const groups = (): ErrorGroup[] =>
    props.found.groups.filter((it) => isHealed(it) === props.healed).sort((a, b) => unhealed(b) - unhealed(a));
  return (
    <Show when={groups().length}>
      <table class="origins" aria-label={props.healed ? "Healed errors" : "Errors by origin"}>
        <thead>
          <tr>
            <th>{props.healed ? "Healed: the request succeeded" : "Origin and message"}</th>
            <th class="number" title="Stored spans in which the error began">
              Errors
            </th>
            <th class="wide">Over time</th>
            <th class="number wide">First, last</th>
            <th class="number">Example</th>
          </tr>
        </thead>
        <tbody>
          <Index each={groups().slice(0, all() ? undefined : FIRST)}>
            {(group) => <Group group={group()} timeline={props.found.timeline} />}
          </Index>
        </tbody>
      </table>
      <Show when={!all() && groups().length > FIRST}>
        <button type="button" class="link show-all" onClick={() => setAll(true)}>
          Show {groups().length - FIRST} more
        </button>
      </Show>
    </Show>
  );
}

export function ErrorGroups(props: { service?: string }): JSX.Element {
  const [whole, setWhole] = createSignal(false);
  const isCut = (): boolean => !whole() && range().to - range().from > RECENT;
  const found = createPacedLoad(
    "traces",
    () => ({ service: props.service, isCut: isCut() }),
    ({ from, to }, { service, isCut }, signal) =>
      errors({ from: isCut ? to - RECENT : from, to }, { service, limit: GROUPS_MAX }, signal),
  );
  return (
    <section>
      <div class="heading">
        <h2>{props.service ? "Errors that began here" : "Errors, by where they began"}</h2>
        <Show when={isCut()}>
          <p class="soft">
            Only the last {lasting(RECENT)}.{" "}
            <button type="button" class="link" onClick={() => setWhole(true)}>
              Read the whole range
            </button>
          </p>
        </Show>
      </div>
      <Loaded load={found} doing="Grouping errors">
        {(found) => (
          <>
            <Partial message={found().message} />
            <Show when={found().total} fallback={<p class="soft">No errors in this time.</p>}>
              <Groups found={found()} healed={false} />
              <Groups found={found()} healed={true} />
            </Show>
            <Show when={found().more}>
              <p class="soft show-all">Only the {GROUPS_MAX} most frequent errors are listed.</p>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}
