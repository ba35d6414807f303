// Chooses the environment of all views. It is shown only if there is a choice.

import { For, type JSX, Show } from "solid-js";
import { go, hrefWith, last, param, range } from "../address";
import { MAX_AGE } from "../api/freshness";
import { during, getJson } from "../api/http";
import { withoutEnvironment } from "../environment";
import { createLoad } from "../load";

/** The header has no error boundary, so an answer of an unexpected shape must fail here, while it is loaded. */
async function environmentNames(signal: AbortSignal): Promise<string[]> {
  const answer = await getJson("/api/metrics/environments", { ...during(range()), maxAge: MAX_AGE }, signal);
  return answer.environments.map(({ name }) => name);
}

export function EnvironmentPicker(): JSX.Element {
  // The view reports a server that fails. Without the list, the environment of the URL still holds.
  const load = createLoad(
    () => [param("tenant"), last() ?? range()],
    (_, signal) => environmentNames(signal),
  );
  const chosen = (): string => param("environment") ?? "";
  const names = (): string[] => [...new Set([chosen(), ...(load.value() ?? [])])].filter(Boolean).sort();
  return (
    <Show when={chosen() || names().length > 1}>
      <select
        class="button environment"
        aria-label="Environment"
        onChange={({ target }) => go(hrefWith({ environment: target.value, q: withoutEnvironment(param("q")) }))}
      >
        <For each={["", ...names()]}>
          {(name) => (
            <option value={name} selected={name === chosen()}>
              {name || "All environments"}
            </option>
          )}
        </For>
      </select>
    </Show>
  );
}
