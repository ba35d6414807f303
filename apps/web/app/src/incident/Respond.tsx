// The answers to one incident, and the buttons that give one.

import type { JSX } from "@solidjs/web";
import { For, Show } from "solid-js";
import type { AnswerAction, Change, IncidentAnswer } from "../api/types";
import { poll } from "../load";
import { AnswerList, createAnswering, isOver, Obstacle, Signature, typed } from "./answering";

const DURATIONS = {
  "1h": "1 hour",
  "4h": "4 hours",
  "12h": "12 hours",
  "1d": "1 day",
  "3d": "3 days",
  "7d": "1 week",
  "30d": "30 days",
};

export function Respond(props: { incident: Change; onChange: () => void }): JSX.Element {
  const answering = createAnswering(props.onChange);
  poll(15_000, answering.list.reload);

  // The list is never stale, but the incident may come from a replica that lacks the newest answer.
  const given = (): IncidentAnswer[] => {
    const applying = props.incident.answers;
    const all = answering.list.value()?.answers ?? [];
    const isOwn = ({ id, incident }: IncidentAnswer): boolean =>
      incident === props.incident.id || applying.some((answer) => answer.id === id);
    return all.length ? all.filter(isOwn).reverse() : applying;
  };
  const isOffered = (action: AnswerAction): boolean =>
    props.incident.state === "open" &&
    !props.incident.answers.some((answer) => answer.action === action && !isOver(answer));

  const button = (action: AnswerAction, label: string): JSX.Element => {
    const give = (form: HTMLFormElement): void => {
      const duration = action === "mute" ? typed(form, "duration") : undefined;
      answering.give({ action, incident: props.incident.id ?? undefined, duration }, form);
    };
    // The second half of a double click would hit the button that has moved into its place.
    return (
      <button
        type="button"
        class="button"
        onClick={({ detail, currentTarget: { form } }) => detail < 2 && form && give(form)}
      >
        {label}
      </button>
    );
  };

  return (
    <section class="answering">
      <AnswerList label="Answers" answers={given()} answering={answering} />
      <Show when={answering.mayAnswer()}>
        <details>
          <summary class="link">{isOffered("acknowledge") ? "Acknowledge or mute" : "Mute"}</summary>
          <form onSubmit={(event) => event.preventDefault()}>
            <Signature answering={answering} />
            <div class="actions">
              <Show when={isOffered("acknowledge")}>
                {button("acknowledge", "Acknowledge")}
                <span class="soft">Shows others that you are on it.</span>
              </Show>
              <div class="buttons">
                {button("mute", "Mute for")}
                <select name="duration" class="field" aria-label="How long to mute">
                  <For each={Object.entries(DURATIONS)}>
                    {([value, label]) => <option value={value}>{label}</option>}
                  </For>
                </select>
              </div>
              <span class="soft">
                {props.incident.alert
                  ? "Sends nothing more like this from this alert."
                  : "Sends nothing about this culprit, unless a warning turns critical."}
              </span>
              <Show when={isOffered("normal") && props.incident.kind !== "unwatched" && !props.incident.alert}>
                {button("normal", "This is normal now")}
                <span class="soft">Ends the incident within minutes. Its level becomes the usual one.</span>
              </Show>
            </div>
          </form>
        </details>
      </Show>
      <Obstacle answering={answering} />
    </section>
  );
}
