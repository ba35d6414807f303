// Says until when the spans were judged, if the watcher trails. Without it, a list of changes covers its whole range.

import { type JSX, Show } from "solid-js";
import type { Overview } from "../api/types";
import { Minute } from "./parts";

export function Trailing(props: { answer: Pick<Overview, "trailing" | "judgedUntilMs"> }): JSX.Element {
  return (
    <Show when={props.answer.trailing && props.answer.judgedUntilMs}>
      {(until) => (
        <p class="quiet trailing" role="status">
          <b class="changed">The watcher trails.</b>{" "}
          <span class="soft">
            It has looked for incidents only until <Minute millis={until()} />.
          </span>
        </p>
      )}
    </Show>
  );
}
