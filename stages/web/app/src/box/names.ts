// Asks the API for the names and values in the time range, and caches them for a short time.

import { last, param, type Range, range } from "../address";
import { during, getJson, isSignedIn } from "../api/http";
import { facets } from "../api/summaries";
import type { Facet } from "../api/types";
import { attributeName, type Scope } from "../query/conditions";

const KEPT_MILLIS = 20_000;
const NAMES_MAX = 5000;
const VALUES_MAX = 100;
/** The first of two names that fit is taken. */
const SCOPES: Scope[] = ["span", "resource", "event", "link", "instrumentation"];

const kept = new Map<string, Promise<unknown>>();

function keep<T>(question: unknown[], ask: () => Promise<T>): Promise<T> {
  const key = JSON.stringify([param("tenant"), param("environment"), isSignedIn(), last() ?? range(), question]);
  if (!kept.has(key)) {
    const answer = ask();
    const forget = (): boolean => kept.delete(key);
    kept.set(key, answer);
    answer.then(() => setTimeout(forget, KEPT_MILLIS), forget);
  }
  return kept.get(key) as Promise<T>;
}

/** A range that ends now has moved on since the view was loaded, and a search will move it. */
export function present(): Range {
  const length = last();
  return length ? { from: Date.now() - length, to: Date.now() } : range();
}

const lookup = () => ({ ...during(present()), limit: NAMES_MAX });

export async function attributes(): Promise<string[]> {
  const { scopes } = await keep(["tags"], () => getJson("/api/v2/search/tags", lookup()));
  return SCOPES.flatMap((scope) =>
    (scopes.find(({ name }) => name === scope)?.tags ?? []).map((key) => attributeName(scope, key)),
  );
}

export async function valuesOf(attribute: string): Promise<string[]> {
  const ask = () => getJson("/api/v2/search/tag/{tag}/values", { tag: attribute, ...lookup() });
  const { tagValues } = await keep(["values", attribute], ask);
  return tagValues.flatMap(({ value }) => value || []);
}

/** The most frequent values of an attribute among the spans of a query. */
export async function frequent(attribute: string, q: string): Promise<Facet | undefined> {
  return (await keep([attribute, q], () => facets(present(), { attribute: [attribute], q, values: VALUES_MAX })))
    .facets[0];
}
