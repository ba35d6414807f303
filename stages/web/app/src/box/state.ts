// What the box and the line below it share: the text that is being typed, searching for it, and what is wrong with it.

import { createEffect, createMemo, createRoot, createSignal, on, onCleanup } from "solid-js";
import { amend, type Changes, go, href, hrefWith, param, path, range, refresh } from "../address";
import { quote } from "../query/conditions";
import { type Correction, correction, explain, type Place } from "../query/corrections";
import { type Known, NOTHING_KNOWN, SERVICE } from "../query/known";
import { problem } from "../query/problem";
import { slowerThan } from "../query/slow";
import { traceIdIn } from "../query/traceId";
import { isWords, type Meaning, understand } from "../query/words";
import { knownTo, knownToQueries, mayLackNames, requests } from "./names";

/** What is wrong with the query of the address, or probably so. */
export interface Finding {
  text: string;
  /** Whether the server refuses the query. */
  refused: boolean;
  place?: Place;
  correction?: Correction;
}

export const [draft, setDraft] = createSignal("");
/** Words that had to be understood without the names in the data, and why. */
export const [guessed, setGuessed] = createSignal<{ words: string; reason: string }>();
/** Whether a search waits for the names in the data. */
export const [waiting, setWaiting] = createSignal(false);

const hasQuery = (): boolean => path() === "search" || path() === "compare";
export const query = (): string => (hasQuery() && param("q")?.trim()) || "";
export const words = (): string => (hasQuery() && param("words")) || "";

let searches = 0;

/** `payment slow` is about the requests in which that service was slow, not about slow ones that passed through it. */
async function withSlowRequests(meaning: Meaning): Promise<Meaning> {
  if (!meaning.slowest || !meaning.query.startsWith(`{ ${SERVICE} = `)) return meaning;
  // The view reports a server that fails. Without the threshold there are only more results.
  const all = await requests().catch(() => []);
  const named = all.find(({ name }) => meaning.query === `{ ${SERVICE} = ${quote(name)} }`);
  return { ...meaning, query: slowerThan(meaning.query, named?.p95) };
}

/** The meaning of words, unless the person has gone on meanwhile. */
async function meaningOf(text: string): Promise<Meaning | undefined> {
  const [search, from] = [++searches, path()];
  setWaiting(true);
  setGuessed(undefined);
  const names = await knownTo(text).catch((error: Error) => {
    setGuessed({ words: text, reason: error.message });
    return NOTHING_KNOWN;
  });
  const meaning = await withSlowRequests(understand(text, names));
  if (search !== searches) return undefined;
  setWaiting(false);
  return from === path() ? meaning : undefined;
}

function changesOf(text: string, meaning: Meaning): Changes {
  return { q: meaning.query, words: text, order: meaning.slowest ? "slowest" : undefined };
}

function traceHref(text: string): string | undefined {
  const id = traceIdIn(text);
  return id && href(`trace/${id.traceId}`, { span: id.spanId });
}

function searchHref(changes: Changes): string {
  if (path() === "compare") return hrefWith(changes);
  return href("search", { ...(hasQuery() ? { view: param("view"), order: param("order") } : {}), ...changes });
}

/** Goes to what a text names: a trace, or the spans of words or of TraceQL. */
export async function search(typed: string): Promise<void> {
  const text = typed.trim();
  const trace = traceHref(text);
  if (trace || !isWords(text)) {
    searches += 1;
    setWaiting(false);
    go(trace ?? searchHref({ q: text, words: undefined }));
    setDraft(words() || query());
    return;
  }
  const meaning = await meaningOf(text);
  if (meaning) go(searchHref({ ...changesOf(text, meaning), last: meaning.last }));
}

/** Keeps the box in step with the address, and resolves an address that has words or an id in place of a query. */
export function followAddress(): void {
  const shown = createMemo(() => words() || query());
  createEffect(on([shown, createMemo(path)], () => setDraft(shown())));
  const unresolved = createMemo(() => (isWords(query()) ? query() : query() ? "" : words()));
  createEffect(
    on(unresolved, async (text) => {
      if (!text) return;
      const trace = traceHref(text);
      if (trace) {
        // A step back must not lead to this address again.
        history.replaceState(history.state, "", trace);
        return refresh();
      }
      const meaning = await meaningOf(text);
      if (!meaning || unresolved() !== text) return;
      amend({ ...changesOf(text, meaning), order: meaning.slowest ? "slowest" : param("order") });
    }),
  );
}

export const finding = createRoot(() => {
  const checked = createMemo(() => (words() || isWords(query()) ? "" : query()));
  const refusal = createMemo(() =>
    query() && !isWords(query()) && problem()?.query.trim() === query() ? problem()?.message : undefined,
  );
  const [names, setNames] = createSignal<{ query: string; known: Known }>();
  const needsNames = createMemo(() => refusal() !== undefined || /\.|duration/i.test(checked()));
  createEffect(
    on([checked, needsNames, range], ([query, needed]) => {
      if (!query || !needed) return;
      let current = true;
      onCleanup(() => {
        current = false;
      });
      // The view reports a server that fails. Without names there are only fewer corrections.
      knownToQueries()
        .catch(() => NOTHING_KNOWN)
        .then((known) => current && setNames({ query, known }));
    }),
  );
  return createMemo((): Finding | undefined => {
    const [message, loaded] = [refusal(), names()];
    const found = loaded?.query === checked() ? correction(loaded.query, loaded.known) : undefined;
    if (message === undefined) {
      if (!found?.doubt || !loaded || mayLackNames(loaded.known)) return undefined;
      return { text: found.doubt, refused: false, place: found.place, correction: found };
    }
    const { text, place } = explain(query(), message);
    const isSame = found && found.place.from === (place ?? found.place).from && found.place.to > found.place.from;
    // With a correction to click, the server's advice is only in the way.
    const short = text.replace(found ? /\. (Order and limit|Did you mean `|A query looks like `).*/s : /\.$/, "");
    return { text: short, refused: true, place: isSame ? found.place : place, correction: found };
  });
});
