// What changed: a sentence for each change, its curve, and the link to its explanation.

import type { JSX } from "@solidjs/web";
import { For, Match, Show, Switch } from "solid-js";
import { href, path } from "../address";
import { whyHref } from "../api/explain";
import type { Change, Timeline } from "../api/types";
import { beyondScope } from "../scope";
import { partsOf, wordsOf } from "../sentence";
import { createListLength } from "../shell/scrolling";
import { Dot } from "../ui/parts";
import { Answered } from "./Answered";
import { Culprits } from "./Culprits";
import { Minute } from "./parts";
import { Sparkline } from "./Sparkline";
import { type Subject, subjectOf } from "./subjects";
import { type Tone, toneOf } from "./trouble";

/** More would push the services off the screen. */
const FIRST = 4;
const ACTIONS: Partial<Record<Change["kind"], string>> = {
  version: "Compare",
  unwatched: "Open",
  alert: "Open",
  blindAlert: "Open",
  newError: "Traces",
};
/** The digits of a trace id that a sentence shows. */
const TRACE_DIGITS = 8;

/** A stall of the watcher and a new error have no explanation. An alert shows its traces first. */
function changeHref(change: Change): string {
  if (change.kind === "unwatched" || change.alert) return href("incident", { id: change.id ?? undefined });
  return change.kind === "newError" ? href("search", { q: change.query }) : whyHref(change);
}

function subjectHref(subject: Subject): string {
  return "service" in subject
    ? href("service", { ...beyondScope(), name: subject.service, namespace: subject.namespace })
    : href("dependency", { ...beyondScope(), name: subject.dependency, system: subject.system });
}

/** The server's sentence, with its subjects as links and its figure in bold. */
function Sentence(props: { change: Change; tone: Tone }): JSX.Element {
  const parts = () => partsOf(props.change.summary, props.change.summaryParts);
  const firstService = (): string => {
    const subject = subjectOf(parts().find(({ kind }) => kind === "subject")?.text ?? "", props.change);
    return "service" in subject ? subject.service : props.change.service;
  };
  // Without a comma, the time would seem to belong to the culprit.
  const endsWithName = (): boolean => parts().at(-1)?.kind === "subject";

  return (
    <p class="sentence">
      <Show when={firstService()}>{(service) => <Dot service={service()} />}</Show>
      <For each={parts()} keyed={false}>
        {(part) => (
          <Switch fallback={wordsOf(part())}>
            <Match when={part().kind === "subject" && part().text}>
              <a href={subjectHref(subjectOf(part().text, props.change))}>
                <bdi>{wordsOf(part())}</bdi>
              </a>
            </Match>
            <Match when={part().kind === "figure"}>
              <b class={props.tone}>{wordsOf(part())}</b>
            </Match>
          </Switch>
        )}
      </For>
      {endsWithName() ? ", " : " "}
      <Show when={props.change.environment}>
        in{" "}
        <b>
          <bdi>{props.change.environment}</bdi>
        </b>{" "}
      </Show>
      {props.change.untilMs ? "from" : "since"} <Minute millis={props.change.sinceMs} />
      <Show when={props.change.untilMs}>
        {(until) => (
          <>
            {" "}
            to <Minute millis={until()} />
          </>
        )}
      </Show>
    </p>
  );
}

/** Its impact and details, and the link to its dependency. */
function Facts(props: { change: Change }): JSX.Element {
  return (
    <p class="soft">
      {/* The sentence names the service, so that alone is not repeated. */}
      <Show when={props.change.culprits.some(({ kind }, position) => kind !== "service" || position > 0)}>
        <Culprits culprits={props.change.culprits} />
      </Show>
      {props.change.impact}{" "}
      <For each={partsOf(props.change.detail, props.change.detailParts)} keyed={false}>
        {(part) => (
          <Show when={part().kind === "trace"} fallback={wordsOf(part())}>
            <a class="link" href={href(`trace/${part().text}`, { match: props.change.newError?.spanID ?? undefined })}>
              {part().text.slice(0, TRACE_DIGITS)}
            </a>
          </Show>
        )}
      </For>{" "}
      <Show when={props.change.kind === "unwatched" && props.change.trouble}>
        <a class="link onward" href={href("status")}>
          Status
        </a>
      </Show>
      <Show when={path() !== "dependency" && props.change.dependency}>
        {(name) => (
          <a
            class="link onward"
            href={href("dependency", {
              ...beyondScope(),
              name: name(),
              system: props.change.dependencySystem ?? undefined,
            })}
          >
            Calls to <bdi>{name()}</bdi>
          </a>
        )}
      </Show>
    </p>
  );
}

export function Changes(props: {
  changes: Change[];
  timeline: Timeline;
  label?: string;
  /** Whether it heads its own explanation, which has its answers. */
  isHeader?: boolean;
}): JSX.Element {
  const label = props.label ?? "What changed";
  const [limit, setLimit] = createListLength(label, FIRST);
  const tone = (change: Change): Tone => (change.trouble && !change.muted ? toneOf(change) : undefined);
  // The curve of the range would show nothing of an earlier incident, or another one.
  const isInRange = (change: Change): boolean => (change.untilMs ?? Infinity) > props.timeline.startMs;
  return (
    <>
      <ul class="changes" aria-label={label}>
        <For each={props.changes.slice(0, limit())} keyed={false}>
          {(change, at) => (
            <li data-tone={tone(change())}>
              <div>
                <Sentence change={change()} tone={tone(change())} />
                <Facts change={change()} />
                <For each={props.isHeader ? [] : change().answers} keyed={false}>
                  {(answer) => (
                    <p>
                      <Answered answer={answer()} />
                    </p>
                  )}
                </For>
              </div>
              <Sparkline
                values={isInRange(change()) ? change().curve : []}
                timeline={props.timeline}
                tone={tone(change())}
                marks={[{ at: change().sinceMs }]}
              />
              <Show when={!props.isHeader}>
                <a data-row class={["button", { main: at === 0 && change().trouble }]} href={changeHref(change())}>
                  {ACTIONS[change().kind] ?? "Why?"}
                </a>
              </Show>
            </li>
          )}
        </For>
      </ul>
      <Show when={props.changes.length > limit()}>
        <button type="button" class="link show-all" onClick={() => setLimit(Infinity)}>
          Show all {props.changes.length} changes
        </button>
      </Show>
    </>
  );
}
