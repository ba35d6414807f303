// The search box of the header, and the line below it that tells what was understood or is wrong.
// The box is a plain input until the editor is loaded, and stays one if that fails.

import { createEffect, createSignal, For, type JSX, Match, onCleanup, Show, Switch } from "solid-js";
import { hrefWith, param } from "../address";
import { capitalized } from "../format";
import { onKeys } from "../keys";
import { progress } from "../load";
import { ALL_INTRINSICS } from "../query/known";
import { tokensOf } from "../query/tokens";
import { isWords } from "../query/words";
import { withCode } from "../ui/Suggestions";
import "./box.css";
import { finding, query, words } from "./check";
import type { Editor } from "./editor";
import { doubt, draft, followAddress, refusal, search, setDraft, waiting } from "./state";

/** Milliseconds. */
const EDITOR_DELAY = 700;
const LABEL = "Search";
const PLACEHOLDER = "checkout slow, a customer, a trace id or TraceQL";

const [editor, setEditor] = createSignal<Editor>();
let input: HTMLInputElement | undefined;

/** Puts the focus into the box, and selects these characters. */
function focus(from: number, to = from): void {
  const loaded = editor();
  if (loaded) loaded.focus(from, to);
  else {
    input?.focus();
    input?.setSelectionRange(from, to);
  }
}

function leave(): void {
  editor()?.blur();
  input?.blur();
}

function submit(): void {
  leave();
  void search(draft());
}

async function loadEditor(host: HTMLElement): Promise<void> {
  const { createEditor } = await import("./editor");
  if (!host.isConnected) return;
  const selected = document.activeElement === input ? [input.selectionStart, input.selectionEnd] : undefined;
  const options = { text: draft(), label: LABEL, placeholder: PLACEHOLDER };
  const loaded = setEditor(createEditor(host, { ...options, onChange: setDraft, onEnter: submit, onEscape: leave }));
  if (selected) loaded.focus(selected[0] ?? 0, selected[1] ?? 0);
}

export function SearchBox(): JSX.Element {
  let host!: HTMLDivElement;
  followAddress();
  onKeys({ "/": () => focus(0, draft().length) });
  // The editor is most of the page's code, so it waits for the view, unless somebody wants to type.
  const [needsEditor, setNeedsEditor] = createSignal(false);
  const timer = setInterval(() => progress() === undefined && setNeedsEditor(true), EDITOR_DELAY);
  createEffect(() => {
    if (!needsEditor()) return;
    clearInterval(timer);
    // The plain box works without it.
    loadEditor(host).catch((error: unknown) => console.warn("The editor could not be loaded", error));
  });
  onCleanup(() => {
    clearInterval(timer);
    editor()?.destroy();
    setEditor(undefined);
  });
  createEffect(() => {
    const found = draft() === query() ? finding() : undefined;
    editor()?.show(draft(), found?.place && { ...found.place, refused: found.refused });
  });
  const onKeyDown = (event: KeyboardEvent): void => {
    if (event.isComposing) return;
    if (event.key === "Enter") submit();
    else if (event.key === "Escape") leave();
  };
  return (
    <search class="box" aria-busy={waiting()}>
      <div class="box-frame">
        <Show when={!editor()}>
          <input
            ref={input}
            aria-label={LABEL}
            placeholder={PLACEHOLDER}
            value={draft()}
            onInput={(event) => setDraft(event.currentTarget.value)}
            onKeyDown={onKeyDown}
            onFocus={() => setNeedsEditor(true)}
            autocomplete="off"
            autocapitalize="off"
            spellcheck={false}
            enterkeyhint="search"
          />
        </Show>
        <div ref={host} class="box-editor" />
        <Show when={waiting()}>
          <span class="soft box-waiting">Reading names…</span>
        </Show>
      </div>
    </search>
  );
}

/** TraceQL in the colours of the editor. */
function Colored(props: { query: string }): JSX.Element {
  const parts = (): { gap: string; text: string; look: string }[] =>
    tokensOf(props.query).map(({ kind, text, from }, at, all) => ({
      gap: props.query.slice(all[at - 1]?.to ?? 0, from),
      text,
      look: kind === "attribute" || ALL_INTRINSICS.includes(text) ? "box-name" : kind === "symbol" ? "soft" : "",
    }));
  return (
    <For each={parts()}>
      {(part) => (
        <>
          {part.gap}
          <span class={part.look}>{part.text}</span>
        </>
      )}
    </For>
  );
}

function edit(): void {
  setDraft(query());
  // The editor gets the text when the click has been handled.
  queueMicrotask(() => focus(query().replace(/\s*\}$/, "").length));
}

export function RefusedWords(): JSX.Element {
  return (
    <Show when={refusal()?.text === draft().trim() && refusal()}>
      {(shown) => (
        <section class="understood" aria-label="Why nothing was searched">
          <p role="alert">
            <span class="error">{capitalized(shown().message)}</span>
          </p>
        </section>
      )}
    </Show>
  );
}

export function Understood(): JSX.Element {
  return (
    <>
      <Show when={words() && query() && (draft() === "" || isWords(draft()))}>
        <section class="understood" aria-label="What was understood">
          <span class="soft wide">Understood as</span>
          <span class="understood-query" title={query()}>
            <Colored query={query()} />
          </span>
          <Show when={param("order") === "slowest"}>
            <span class="soft wide">slowest first</span>
          </Show>
          <button type="button" class="link" onClick={edit}>
            Edit
          </button>
        </section>
      </Show>
      <Switch>
        <Match when={doubt()?.text === (words() || query()) && doubt()}>
          {(shown) => (
            <section class="understood" aria-label="What is wrong">
              <p role="status">{capitalized(shown().message)}</p>
            </section>
          )}
        </Match>
        <Match when={finding()}>
          {(found) => (
            <section class="understood" aria-label="What is wrong">
              <p role={found().refused ? "alert" : "status"}>
                <span classList={{ error: found().refused }}>
                  {found().refused ? found().text : withCode(found().text)}
                </span>
                <Show when={found().correction}>
                  {(fixed) => (
                    <>
                      {" Did you mean "}
                      <a class="link" href={hrefWith({ q: fixed().query, words: undefined })}>
                        {fixed().label}
                      </a>
                      ?
                    </>
                  )}
                </Show>
              </p>
            </section>
          )}
        </Match>
      </Switch>
    </>
  );
}
