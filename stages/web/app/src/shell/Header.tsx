// The header of every view: navigation, search box, time range and progress bar.

import { For, type JSX, Show } from "solid-js";
import { href, param } from "../address";
import { isSignedIn } from "../api/http";
import { SearchBox } from "../box/SearchBox";
import { onKeys } from "../keys";
import { progress } from "../load";
import { dark, switchTheme } from "../theme";
import { RangePicker } from "./RangePicker";

const VIEWS = [
  ["", "Vivace"],
  ["search", "Search"],
  ["compare", "Compare"],
  ["services", "Services"],
  ["status", "Status"],
] as const;

const KEYS = [
  ["/", "Search"],
  ["j k", "Next and previous row"],
  ["Enter", "Open"],
  ["← →", "Fold and unfold a span"],
  ["e", "Next error of a trace"],
  ["c", "Only the critical path"],
  ["f", "Flame graph"],
  ["+ -", "Zoom in and out"],
  ["?", "This list"],
  ["Esc", "Back"],
] as const;

function Keys(): JSX.Element {
  let dialog: HTMLDialogElement | undefined;
  onKeys({ "?": () => dialog?.showModal() });
  return (
    <>
      <button type="button" class="wide" onClick={() => dialog?.showModal()}>
        Keys
      </button>
      <dialog ref={dialog} aria-label="Keys" closedby="any">
        <form method="dialog" class="heading">
          <h2>Keys</h2>
          <button type="submit" class="link">
            Close
          </button>
        </form>
        <dl>
          <For each={KEYS}>
            {([keys, meaning]) => (
              <>
                <dt class="mono">{keys}</dt>
                <dd>{meaning}</dd>
              </>
            )}
          </For>
        </dl>
      </dialog>
    </>
  );
}

export function Header(props: { view: string; children: JSX.Element }): JSX.Element {
  // Search and compare are two views of one query.
  const kept = (view: string) =>
    ["search", "compare"].includes(view) ? { q: param("q"), words: param("words"), order: param("order") } : {};
  return (
    <header>
      <div class="top">
        <nav aria-label="Views">
          <For each={VIEWS}>
            {([view, label]) => (
              <a href={href(view, kept(view))} aria-current={props.view === view ? "page" : undefined}>
                {label}
              </a>
            )}
          </For>
        </nav>
        <div class="query">
          <SearchBox />
        </div>
        <Show when={props.view !== "status"}>
          <RangePicker />
        </Show>
        <div class="more">
          <Show when={isSignedIn() || param("tenant")}>
            <a class="cut" href={href("login")}>
              {param("tenant") ?? "Account"}
            </a>
          </Show>
          <Keys />
          <button type="button" onClick={switchTheme}>
            {dark() ? "Light" : "Dark"}
          </button>
        </div>
        <Show when={progress() !== undefined}>
          <div
            class="progress"
            role="progressbar"
            aria-label="Loading"
            aria-valuenow={Math.round((progress() ?? 0) * 100)}
            style={{ width: `${10 + (progress() ?? 0) * 90}%` }}
          />
        </Show>
      </div>
      {props.children}
    </header>
  );
}
