// What the server says of a query that found nothing or is suspicious: docs/api/search.md.

import { For, type JSX } from "solid-js";
import { hrefWith } from "../address";

/** A suggestion ends its sentence, and is a whole query. It may have backticks itself. */
const SUGGESTION = /^(.*?Did you mean )`(.*)`\?$/s;

/** Text in backticks is code. */
function withCode(text: string): JSX.Element {
  return text.split("`").map((part, at) => (at % 2 ? <code>{part}</code> : part));
}

function sentence(hint: string): JSX.Element {
  const [, before = "", q] = SUGGESTION.exec(hint) ?? [];
  if (!q) return withCode(hint);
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

/** `notice` sets them off from results. */
export function Hints(props: { hints: string[] | undefined; notice?: boolean }): JSX.Element {
  return (
    <For each={props.hints}>
      {(hint) => (
        <p classList={{ notice: props.notice }} data-hint>
          {sentence(hint)}
        </p>
      )}
    </For>
  );
}
