// What the server says of a query that found nothing or is suspicious: docs/reference/api/search.md.

import { For, type JSX, Show } from "solid-js";
import { hrefWith } from "../address";
import type { Suggestion } from "../api/types";
import { finding } from "../box/check";
import { withoutScope } from "../scope";

/** Text in backticks is code. */
export function withCode(text: string): JSX.Element {
  return text.split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part));
}

/** The search box may offer the same query already. */
const isNew = ({ query }: Suggestion): boolean => query === undefined || query !== finding()?.correction?.query;

/** `notice` sets the suggestions off from results. */
export function Suggestions(props: { suggestions: Suggestion[]; notice?: boolean }): JSX.Element {
  return (
    <For each={props.suggestions.filter(isNew)}>
      {(suggestion) => (
        <p classList={{ notice: props.notice }} data-suggestion>
          {withCode(suggestion.text)}
          <Show when={withoutScope(suggestion.query)}>
            {(query) => (
              <>
                {" Did you mean "}
                <a class="link mono" href={hrefWith({ q: query(), words: undefined })}>
                  {query()}
                </a>
                ?
              </>
            )}
          </Show>
        </p>
      )}
    </For>
  );
}
