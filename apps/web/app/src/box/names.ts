// Asks the API for the names and values in the time range, and caches them for a short time.

import { last, type Range, range } from "../address";
import { during, type Json, type Params, type Route, request } from "../api/http";
import { facets } from "../api/summaries";
import type { Facets } from "../api/types";
import { rangeEnding } from "../periods";
import { attributeName, type Scope } from "../query/conditions";
import { scopeKey } from "../scope";

const KEPT_MILLIS = 20_000;
const NAMES_MAX = 5000;
const VALUES_MAX = 100;
/** The first of two names that fit is taken. */
const SCOPES: Scope[] = ["span", "resource", "event", "link", "instrumentation"];

const kept = new Map<string, Promise<unknown>>();

export function keep<T>(question: unknown[], ask: () => Promise<T>): Promise<T> {
  const key = JSON.stringify([scopeKey(), last() ?? range(), question]);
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
  return length ? rangeEnding(Date.now(), length) : range();
}

const lookup = () => ({ ...during(present()), limit: NAMES_MAX });

/** Names or values. */
export interface List {
  items: string[];
  /** Whether there are more. */
  isCut: boolean;
}

/** Only a header says that a list is cut. */
async function getList<R extends Route>(route: R, params: Params<R>, read: (json: Json<R>) => string[]): Promise<List> {
  const response = await request(route, params);
  return { items: read(await response.json()), isCut: response.headers.has("X-Vivace-Truncated") };
}

export function attributes(): Promise<List> {
  return keep(["tags"], () =>
    getList("/api/v2/search/tags", lookup(), ({ scopes }) =>
      SCOPES.flatMap((scope) =>
        (scopes.find(({ name }) => name === scope)?.tags ?? []).map((key) => attributeName(scope, key)),
      ),
    ),
  );
}

/** Among all spans, or those that match the filter `q`. */
export function valuesOf(attribute: string, q?: string): Promise<List> {
  return keep(["values", attribute, q], () =>
    getList("/api/v2/search/tag/{tag}/values", { tag: attribute, q, ...lookup() }, ({ tagValues }) =>
      tagValues.flatMap(({ value }) => value || []),
    ),
  );
}

/** The most frequent values of an attribute among the spans of a query. An estimate will do where a count is slow. */
export function frequent(attribute: string, q: string): Promise<Facets> {
  return keep([attribute, q], () => facets(present(), { attribute: [attribute], q, values: VALUES_MAX, sample: true }));
}
