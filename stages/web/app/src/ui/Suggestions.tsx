// What the server says of a query that found nothing or is suspicious: docs/reference/api/search.md.

import { For, type JSX } from "solid-js";
import { hrefWith } from "../address";
import { finding } from "../box/check";
import { withoutEnvironment } from "../environment";

/** A suggested query ends its sentence. It may have backticks itself. */
const SUGGESTION = /^(.*?Did you mean )`(.*)`\?$/s;

/** Text in backticks is code. */
export function withCode(text: string): JSX.Element {
  return text.split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part));
}

function sentence(suggestion: string): JSX.Element {
  const [, before = "", meant] = SUGGESTION.exec(suggestion) ?? [];
  const q = withoutEnvironment(meant);
  if (!q) return withCode(suggestion);
  return (
    <>
      {withCode(before)}
      <a class="link mono" href={hrefWith({ q })}>
        {q}
      </a>
      ?
    </>
  );
}

/** The search box may offer the same query already. */
const isNew = (suggestion: string): boolean =>
  (SUGGESTION.exec(suggestion)?.[2] ?? "") !== finding()?.correction?.query;

/** `notice` sets the suggestions off from results. */
export function Suggestions(props: { sentences: string[] | undefined; notice?: boolean }): JSX.Element {
  return (
    <For each={props.sentences?.filter(isNew)}>
      {(suggestion) => (
        <p classList={{ notice: props.notice }} data-suggestion>
          {sentence(suggestion)}
        </p>
      )}
    </For>
  );
}
