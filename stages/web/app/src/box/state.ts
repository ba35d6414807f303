// What the box and the line below it share: the text that is being typed, and searching for it.

import { createEffect, createMemo, createSignal, on } from "solid-js";
import { amend, type Changes, go, href, hrefWith, param, path, refresh, spelled } from "../address";
import { ApiError } from "../api/errors";
import { challenge } from "../api/http";
import { resolve } from "../api/resolve";
import type { Resolution } from "../api/types";
import { isMetrics } from "../query/conditions";
import { isWords } from "../query/words";
import { hasQuery, query, setVerbatim, unresolved, words } from "./check";
import { present } from "./names";

export const [draft, setDraft] = createSignal("");
/** The text that was searched last, and why it may be misunderstood. */
export const [doubt, setDoubt] = createSignal<{ text: string; message: string }>();
/** The words that the server refused last, and why. */
export const [refusal, setRefusal] = createSignal<{ text: string; message: string }>();
/** Whether a search waits for the names in the data. */
export const [waiting, setWaiting] = createSignal(false);

let searches = 0;

/** Without the server's answer, the text goes to the view, which reports a server that fails. */
function unread(text: string, error: Error): Resolution {
  const message = isWords(text) ? `the words could not be read: ${error.message}` : undefined;
  return { kind: "traceql", query: text, slowest: false, traces: [], message };
}

function doubtOf({ kind, traces: [absent], message, note }: Resolution): string {
  const asText = kind === "words" && absent && `there is no trace ${absent.traceId}, so this was searched as text`;
  return [asText, message, note].filter(Boolean).join("; ");
}

/** What a string means, unless the user has gone on meanwhile. With `keepRange`, words do not name the time range. */
async function meaningOf(text: string, keepRange: boolean): Promise<Resolution | undefined> {
  const search = ++searches;
  const from = path();
  setWaiting(isWords(text));
  setDoubt(undefined);
  setRefusal(undefined);

  const question = { q: text, keepRange };
  const answer = await resolve(present(), question).catch((error: Error) => error);
  if (search !== searches) return undefined;

  setWaiting(false);
  // Words that were just typed stay in the box. A view would report them again, as a syntax error of TraceQL.
  if (answer instanceof ApiError && answer.status === 400 && isWords(text) && !keepRange) {
    setRefusal({ text, message: answer.message });
    return undefined;
  }

  const meaning = answer instanceof Error ? unread(text, answer) : answer;
  const message = doubtOf(meaning);
  if (message) setDoubt({ text, message });
  if (meaning.kind === "traceql") setVerbatim(text);
  return from === path() ? meaning : undefined;
}

function changesOf(text: string, meaning: Resolution): Changes {
  if (meaning.kind === "traceql") return { q: meaning.query, words: undefined };
  return { q: meaning.query, words: text, order: meaning.slowest ? "slowest" : undefined };
}

/** One trace opens. Several are listed by their query. */
function traceHref({ kind, traces: [trace, other] }: Resolution): string | undefined {
  return kind === "traces" && trace && !other ? href(`trace/${trace.traceId}`, { span: trace.spanId }) : undefined;
}

function searchHref(changes: Changes): string {
  if (path() === "compare") return hrefWith(changes);
  if (path() === "explain" && !isMetrics(String(changes.q)))
    return hrefWith({ ...changes, anyOutcome: undefined, baselineQuery: undefined });
  return href("search", { ...(hasQuery() ? { view: param("view"), order: param("order") } : {}), ...changes });
}

/** Goes to what a string names: a trace, or the spans of words or of TraceQL. */
export async function search(typed: string): Promise<void> {
  const text = typed.trim();
  const meaning = await meaningOf(text, false);
  if (!meaning) return;

  const last = meaning.lastSeconds ? { last: spelled(meaning.lastSeconds * 1000) } : {};
  go(traceHref(meaning) ?? searchHref({ ...changesOf(text, meaning), ...last }));
  if (draft() === typed) setDraft(words() || query());
}

async function resolveAddress(text: string): Promise<void> {
  const meaning = await meaningOf(text, true);
  if (!meaning || unresolved() !== text) return;

  const trace = traceHref(meaning);
  if (!trace) return amend({ ...changesOf(text, meaning), order: meaning.slowest ? "slowest" : param("order") });

  // The back button must not lead to this URL again.
  history.replaceState(history.state, "", trace);
  refresh();
}

/** Keeps the box in step with the URL, and resolves a URL that has words or an id in place of a query. */
export function followAddress(): void {
  const shown = createMemo(() => words() || query());
  createEffect(on([shown, createMemo(path)], () => setDraft(shown())));
  createEffect(on(createMemo(unresolved), (text) => text && resolveAddress(text)));

  // Words that the server refused before a login are read again after it.
  createEffect(() => challenge() || setVerbatim(undefined));
}
