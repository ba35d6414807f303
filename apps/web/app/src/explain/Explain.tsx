// The view "why?": the answer in a sentence, its findings, and their evidence. Owns: its requests and its states.

import type { JSX } from "@solidjs/web";
import { createEffect, For, Match, Show, Switch, untrack } from "solid-js";
import { amend, href, hrefWith, param, type Range, range } from "../address";
import { changes } from "../api/changes";
import { explain } from "../api/explain";
import type { Explanation, Side } from "../api/types";
import { isExplained, unresolved } from "../box/check";
import { Durations } from "../charts/Heatmap";
import { readDuration } from "../duration";
import { about, aboutCount, describeSample } from "../estimate";
import { millis, percent, period } from "../format";
import { Culprits } from "../health/Culprits";
import { IncidentHeader } from "../incident/Incident";
import { createLoad, type Load } from "../load";
import { SaveView } from "../saved/SaveView";
import { withoutScope } from "../scope";
import { Filters } from "../search/Filters";
import { sentence } from "../sentence";
import { Choices, Copy, useTitle } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { FindingAttributes, Selections } from "./Attributes";
import { Comparison } from "./Comparison";
import { contextOf, Findings, searchHref } from "./Findings";
import { MeanRequest } from "./MeanRequest";
import { estimateOf, ofAll, type Sides } from "./operations";
import {
  BASELINE_PARAMETERS,
  baselinesOf,
  linkedBaseline,
  type Question,
  questionOf,
  startBefore,
  versionOf,
} from "./question";
import "./explain.css";

interface Asked {
  question: Question;
  range: Range;
  /** None if the server chooses. */
  against: string | undefined;
}

type Answered = Explanation & Asked;

const LABELS: Record<string, Sides<string>> = {
  before: { baseline: "Before", window: "After" },
  yesterday: { baseline: "Yesterday", window: "These" },
  lastWeek: { baseline: "Last week", window: "These" },
  usual: { baseline: "Usual", window: "Slow" },
  succeeded: { baseline: "OK", window: "Failed" },
  box: { baseline: "Outside", window: "Inside" },
};
const ADVICE: Record<string, string> = {
  unchanged:
    "A fault that began earlier is in the baseline, too. Choose another baseline, or draw a box around the requests that look wrong.",
  tooFew: "Choose a longer time or another baseline, or remove a condition.",
};

const linked = (): Question => ({
  ...Object.fromEntries(
    ["q", "anyOutcome", "about", "unrelatedRelease", "culprits", ...BASELINE_PARAMETERS].map((name) => [
      name,
      param(name),
    ]),
  ),
  // `slow` among words is in the URL as an order.
  slowest: param("words") && param("order") === "slowest" ? "true" : undefined,
});
const showsAttributes = (): boolean => param("view") === "attributes";
/** Whether the attributes are those of a selection, which needs no explanation. */
const hasSelection = (): boolean => showsAttributes() && !!param("by");
const against = (): string | undefined => param("against") ?? linkedBaseline(linked(), range());
const labelsOf = ({ against, baselineName }: Answered): Sides<string> =>
  LABELS[against ?? baselineName] ?? { baseline: "Baseline", window: "These" };

/** The answer to the URL. After a drag, the URL and the filters get the query that the server has answered. */
function createAnswer(): Load<Answered> {
  // The new URL asks the same in other words, so it needs no second request.
  let restated: Answered | undefined;

  const load = createLoad(
    (): Asked | undefined =>
      unresolved() || hasSelection()
        ? undefined
        : { question: questionOf(linked(), range(), against()), range: range(), against: against() },
    async (asked, signal) => {
      const known = restated;
      restated = undefined;
      return known ?? { ...asked, ...(await explain(asked.range, asked.question, signal)) };
    },
  );

  const restate = (answered: Answered | undefined): void => {
    if (!param("anyOutcome") || !answered) return;

    restated = answered;
    amend({ q: withoutScope(answered.query), anyOutcome: undefined });
  };
  createEffect(load.value, (answered) => untrack(() => restate(answered)));
  return load;
}

/** `used` and `service` are those of the last answer. */
function Baselines(props: { used: string | undefined; service: string | undefined }): JSX.Element {
  // The view reports a server that fails. Without the versions there is only one choice less.
  const previous = createLoad(
    () =>
      props.service ? { service: props.service, from: startBefore(linked(), range()), to: range().to } : undefined,
    async ({ service, ...range }, signal) =>
      (await changes(range, { service }, signal)).services.find(({ name }) => name === service)?.versions.at(-2)?.name,
  );
  return (
    <div class="baselines">
      <span class="soft wide">Baseline</span>
      <Choices
        label="Baseline"
        choices={baselinesOf(linked(), range(), versionOf(against()) ?? previous.value()).map(([name, label]) => ({
          label,
          href: hrefWith({ against: name }),
          on: name === (against() ?? props.used),
        }))}
      />
    </div>
  );
}

function sampleOf(side: Side): string | undefined {
  const estimate = estimateOf(side);
  return estimate && describeSample(estimate);
}

function Compared(props: { answer: Answered }): JSX.Element {
  return (
    <table class="sides" aria-label="What is compared">
      <thead>
        <tr>
          <th>Compared</th>
          <th class="number" title="A request within another one counts as a part of that">
            Requests
          </th>
          <th class="number">Mean{ofAll(props.answer)}</th>
          <th class="number">Failed</th>
        </tr>
      </thead>
      <tbody>
        <For each={["baseline", "window"] as const}>
          {(name) => (
            <Show when={props.answer[name]} keyed>
              {(side) => (
                <tr>
                  <td>
                    <i class={["dot", name]} />
                    {labelsOf(props.answer)[name]}{" "}
                    <span class="soft">{period({ from: side.startMs, to: side.endMs })}</span>
                  </td>
                  <td class="number">
                    <a class="link" href={searchHref(side.query, side)} title={side.query}>
                      {aboutCount(side.requests, estimateOf(side))}
                    </a>
                  </td>
                  <td class="number" title={sampleOf(side)}>
                    {side.requests > 0 && about(millis(side.meanMs), estimateOf(side))}
                  </td>
                  <td class="number">{side.requests > 0 && about(percent(side.errorShare), estimateOf(side))}</td>
                </tr>
              )}
            </Show>
          )}
        </For>
      </tbody>
    </table>
  );
}

/** For a chat or a ticket: the answer, when and how many requests, and the findings. The link has the limits. */
function asText({ summary, window, findings, message, range }: Answered): string {
  const requests = `${aboutCount(window.requests, estimateOf(window))} requests`;
  const failed = window.errorShare > 0 ? `, of which ${percent(window.errorShare)} failed` : "";
  const extent = `${period({ from: window.startMs, to: window.endMs })}: ${requests}${failed}`;

  const lines = findings
    .filter((it) => it.significant && !it.sameCulprit)
    .map((it) => ["-", it.summary, it.detail, it.who?.summary].filter(Boolean).join(" "));
  // A relative range would show the reader other requests.
  const link = new URL(hrefWith({ ...range }), location.href);
  return [summary, extent, ...lines, message, link].filter(Boolean).join("\n");
}

/** The time of both sides, so that a culprit's page also shows the version before a deploy. */
function withBaseline({ range, baseline }: Answered): Range {
  return { from: Math.min(range.from, baseline?.startMs ?? range.from), to: range.to };
}

function Answer(props: { answer: Answered }): JSX.Element {
  const { answer } = props;
  const low = answer.minDurationMs && answer.minDurationMs * 1e6;
  const high = readDuration(answer.question.maxDuration ?? "") || undefined;
  return (
    <>
      <Partial message={answer.message} />
      <div class="answer">
        <div>
          <Show when={ADVICE[answer.verdict]}>
            <p class="state" data-state="empty">
              {ADVICE[answer.verdict]}{" "}
              <Show when={answer.baseline && answer.window.requests > 0}>
                <a class="link" href={hrefWith({ against: "none" })}>
                  See where these requests spend their time
                </a>
                {" · "}
              </Show>
              <a class="link" href={href("")}>
                See what changed in all services
              </a>
            </p>
          </Show>
          <Show when={answer.verdict === "changed" && answer.culprits.length}>
            <p class="look-at">
              <Culprits culprits={answer.culprits} range={withBaseline(answer)} />
            </p>
          </Show>
          <Findings answer={answer} />
        </div>
        <div>
          <Durations
            query={withoutScope(answer.query)}
            range={contextOf(answer)}
            height={124}
            shaded={answer.baseline && { ...answer.range, low, high }}
          />
          <Compared answer={answer} />
        </div>
      </div>
      {answer.tree.length > 0 && <MeanRequest answer={answer} labels={labelsOf(answer)} />}
      <Show when={answer.notes.length}>
        <section class="caveats">
          <h2>Limits of this answer</h2>
          <For each={answer.notes}>{(note) => <p class="soft">{note}</p>}</For>
        </section>
      </Show>
    </>
  );
}

function Tabs(props: { answer: Explanation | undefined }): JSX.Element {
  const by = (): string | undefined =>
    param("by") ?? (props.answer?.attributes.differences.length ? undefined : "auto");
  return (
    <Choices
      label="Form"
      choices={[
        { label: "Findings", href: hrefWith({ view: undefined, by: undefined }), on: !showsAttributes() },
        { label: "Attributes", href: hrefWith({ view: "attributes", by: by() }), on: showsAttributes() },
      ]}
    />
  );
}

export default function Explain(): JSX.Element {
  const load = createAnswer();
  const headline = (): string => sentence(load.value()?.summary ?? "", load.value()?.summaryParts);
  useTitle(() => headline() || "Explain");
  return (
    <section class="explain">
      <Show when={param("incident")}>{(id) => <IncidentHeader id={id()} />}</Show>
      <Filters />
      <h1 aria-busy={load.loading() ? "true" : "false"} aria-live="polite">
        {hasSelection() ? "What is different about these spans?" : headline() || "What changed, and why?"}
      </h1>
      <div class="heading">
        <div class="baselines">
          <Tabs answer={load.value()} />
          <Show when={!showsAttributes()}>
            <Baselines used={load.value()?.baselineName} service={load.value()?.service} />
          </Show>
        </div>
        <Show when={load.value()}>
          {(answer) => <Copy label="Copy as text" text={() => asText(answer())} button />}
        </Show>
        <SaveView />
      </div>
      {showsAttributes() && <Selections />}
      <Switch>
        <Match when={hasSelection()}>
          <Comparison />
        </Match>
        <Match when={isExplained(load.error())}>
          <p class="state soft" data-state="error">
            Correct the query above.
          </p>
        </Match>
        <Match when={true}>
          <Loaded load={load} doing="Comparing traces">
            {(answer) => (
              <div class={{ stale: load.loading() }}>
                <Show when={answer()} keyed>
                  {(answer) => (
                    <Show when={showsAttributes()} fallback={<Answer answer={answer} />}>
                      <FindingAttributes answer={answer} />
                    </Show>
                  )}
                </Show>
              </div>
            )}
          </Loaded>
        </Match>
      </Switch>
    </section>
  );
}
