// Attributes with their values. Long ones unfold; each can be copied, searched for and excluded.

import { createMemo, createSignal, For, type JSX, lazy, Show, Suspense } from "solid-js";
import { href, MINUTE, type Range, range } from "../address";
import type { KeyValue } from "../api/types";
import { type Keyed, textOf, withKeys } from "../api/values";
import { bytes } from "../format";
import { attributeName, excluding, literalOf } from "../query/conditions";
import { Copy } from "../ui/parts";
import { languageOf, prettyJson, prettySql } from "./pretty";

const Markdown = lazy(() => import("./Markdown"));

/** A longer value gets the whole width. */
const BESIDE_MAX = 80;
/** What a folded value shows. */
const FOLDED = { lines: 12, characters: 1200 };
/** Longer Markdown stays plain, as reading it may take seconds. */
const MARKDOWN_MAX = 100_000;
/** Longer values make no useful query. */
const SEARCHED_MAX = 2000;

export type Scope = Parameters<typeof attributeName>[0];

/** A search in the range of the page, or around `millis` if that lies outside of it. */
export function searchHref(q: string, millis: number, order?: string): string {
  const around: Range = { from: Math.max(Math.floor(millis) - 15 * MINUTE, 1), to: Math.floor(millis) + 15 * MINUTE };
  return href("search", {
    q,
    order,
    ...(millis >= range().from ? (millis < range().to + MINUTE ? {} : around) : around),
  });
}

export function LongText(props: { name: string; text: string }): JSX.Element {
  const [isWhole, setWhole] = createSignal(false);
  const language = createMemo(() => languageOf(props.name, props.text));
  const text = createMemo(() =>
    (language() === "json" ? prettyJson : language() === "sql" ? prettySql : String)(props.text),
  );
  const start = createMemo(() => text().slice(0, FOLDED.characters).split("\n", FOLDED.lines).join("\n"));
  const shown = (): string => (isWhole() ? text() : start());
  return (
    <>
      <Show when={language() === "markdown" && shown().length <= MARKDOWN_MAX} fallback={<pre>{shown()}</pre>}>
        <Suspense fallback={<pre>{shown()}</pre>}>
          <Markdown text={shown()} />
        </Suspense>
      </Show>
      <Show when={start().length < text().trimEnd().length}>
        <button type="button" class="link" aria-expanded={isWhole()} onClick={() => setWhole(!isWhole())}>
          {isWhole() ? "Show less" : `Show all ${bytes(new Blob([props.text]).size)}`}
        </button>
      </Show>
    </>
  );
}

function Attribute(props: { attribute: Keyed; scope: Scope; millis: number }): JSX.Element {
  const text = textOf(props.attribute.value);
  const isLong = text.length > BESIDE_MAX || text.includes("\n") || languageOf(props.attribute.key, text) === "sql";
  const literal = props.attribute.value && text.length <= SEARCHED_MAX ? literalOf(props.attribute.value) : undefined;
  const name = attributeName(props.scope, props.attribute.key);
  const search = (condition: string): string => searchHref(`{ ${condition} }`, props.millis);
  return (
    <div classList={{ long: isLong }}>
      <dt>{props.attribute.key.split(/(?<=[._])/).map((part) => [part, <wbr />])}</dt>
      <dd class="value">
        {isLong ? <LongText name={props.attribute.key} text={text} /> : <span class="mono">{text}</span>}
      </dd>
      <dd class="actions">
        <Copy text={() => text} />
        <Show when={literal && props.attribute.key}>
          <a class="link" href={search(`${name} = ${literal}`)}>
            Search
          </a>
          <a class="link" href={search(excluding(name, literal ?? "", name === "resource.service.name"))}>
            Exclude
          </a>
        </Show>
      </dd>
    </div>
  );
}

/** `millis` is the time of the span. */
export function Attributes(props: { attributes: KeyValue[] | undefined; scope: Scope; millis: number }): JSX.Element {
  return (
    <Show when={props.attributes?.length}>
      <dl class="attributes">
        <For each={withKeys(props.attributes)}>
          {(attribute) => <Attribute attribute={attribute} scope={props.scope} millis={props.millis} />}
        </For>
      </dl>
    </Show>
  );
}
