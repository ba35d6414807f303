// One incident, as the link of a message opens it: what happened, why, and its answers. Without an id: all answers.

import { For, type JSX, Show } from "solid-js";
import { href, param } from "../address";
import { explainHref } from "../api/explain";
import { getJson } from "../api/http";
import type { Change } from "../api/types";
import { Changes } from "../health/Changes";
import { createLoad, poll } from "../load";
import { sentence } from "../sentence";
import { useTitle } from "../ui/parts";
import { Empty, Loaded, Partial } from "../ui/states";
import { Maintenance } from "./Maintenance";
import { Respond } from "./Respond";
import "./incident.css";

const STATES = { open: "Open incident", ended: "Incident that has ended", norm: "Incident that has become the norm" };
/** The explanation has them all. */
const FINDINGS = 3;

function Cause(props: { incident: Change }): JSX.Element {
  const load = createLoad(
    () => props.incident.explain,
    (params, signal) => getJson("/api/explain", params, signal),
  );
  return (
    <section class="cause">
      <div class="heading">
        <h2>Why</h2>
      </div>
      <Loaded load={load} doing="Comparing with the time before it">
        {(answer) => (
          <>
            <Partial message={answer().message} />
            <p class="answer">{sentence(answer().summary, answer().summaryParts)}.</p>
            <ul aria-label="Findings">
              <For
                each={answer()
                  .findings.filter(({ significant, sameCulprit }) => significant && !sameCulprit)
                  .slice(0, FINDINGS)}
              >
                {(finding) => (
                  <li>
                    {sentence(finding.summary, finding.summaryParts)} {finding.who?.summary}
                    <Show when={finding.detail}>
                      <code>{finding.detail}</code>
                    </Show>
                  </li>
                )}
              </For>
            </ul>
            <a class="link" href={explainHref(props.incident.explain)}>
              All findings, example traces and the mean request
            </a>
          </>
        )}
      </Loaded>
    </section>
  );
}

function Missing(): JSX.Element {
  return (
    <Empty title="This incident is not found">
      Its spans may have expired, or you may not see them.{" "}
      <a class="link" href={href("")}>
        Go to the start
      </a>
    </Empty>
  );
}

function OneIncident(): JSX.Element {
  const load = createLoad(
    () => ({ id: param("id") ?? "", environment: param("environment") }),
    (params, signal) => getJson("/api/incidents", params, signal),
  );
  const incident = (): Change | undefined => load.value()?.incidents[0];
  useTitle(() => incident()?.summary);
  poll(60_000, () => incident()?.trouble && load.reload());

  return (
    <Loaded load={load} doing="Looking for the incident">
      {(answer) => (
        <Show when={incident()} fallback={<Missing />}>
          {(found) => (
            <div class="overview incident">
              <section>
                <Partial message={answer().message} />
                <div class="heading">
                  <h1>{STATES[found().state ?? "ended"]}</h1>
                  <span class="soft">{found().id}</span>
                </div>
                <Changes changes={[found()]} timeline={answer().timeline} />
              </section>
              <Show when={found().service}>
                <Cause incident={found()} />
              </Show>
              <Respond incident={found()} onChange={load.reload} />
            </div>
          )}
        </Show>
      )}
    </Loaded>
  );
}

export default function Incident(): JSX.Element {
  return (
    <Show when={param("id")} fallback={<Maintenance />}>
      <OneIncident />
    </Show>
  );
}
