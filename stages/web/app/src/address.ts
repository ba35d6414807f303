// The page's one state: its URL.
// Owns: reading and changing it, and the time range. A URL has absolute times, so that others see the same. That
// the range is "the last 15 minutes" is known only to the tab in which it was chosen.

import { createMemo, createRoot, createSignal } from "solid-js";
import { rangeEnding } from "./periods";
import { readTime } from "./time";

/** Unix milliseconds, `[from, to)`. */
export interface Range {
  from: number;
  to: number;
}

/** Parameters to set; `undefined` and the empty string remove one. */
export type Changes = Record<string, string | number | undefined>;

export const MINUTE = 60_000;
const LAST_DEFAULT = 15 * MINUTE;
const UNITS: Record<string, number> = { m: MINUTE, h: 60 * MINUTE, d: 1440 * MINUTE };
/** Views whose URLs always have their times. */
const TIMED = ["search", "explain", "compare", "service", "dependency", "services"];
/** The latest time that the API takes. */
export const TIME_MAX = 2 ** 32 * 1000;

/** Where the page is served, with any prefix. The `base` of the document is relative, so it is read once. */
export const BASE = new URL(".", document.baseURI);

interface Place {
  path: string;
  params: URLSearchParams;
  range: Range;
  /** The chosen length of the range, if it ends now. It may begin a little earlier. */
  last: number | undefined;
}

function absolute(params: URLSearchParams): Range | undefined {
  const now = Date.now();
  const [from = 0, to = 0] = [params.get("from") ?? "", params.get("to") ?? "now"].map((text) =>
    Number(readTime(text, now)),
  );
  return from > 0 && to > from && to < TIME_MAX ? { from, to } : undefined;
}

/** `last=1h`, for bookmarks. */
function relative(params: URLSearchParams): number | undefined {
  const [, count, unit = ""] = /^([1-9]\d{0,3})([mhd])$/.exec(params.get("last") ?? "") ?? [];
  return Number(count) * (UNITS[unit] ?? 0) || undefined;
}

/** A length in milliseconds, as the parameter `last` has it. */
export function spelled(length: number): string {
  const [unit, size] = Object.entries(UNITS).findLast(([, size]) => length % size === 0) ?? ["m", MINUTE];
  return `${length / size}${unit}`;
}

function pathOf(url: URL): string {
  return url.pathname.slice(BASE.pathname.length).replace(/\/$/, "");
}

/** The place of a URL. With `last`, its range is moved to end now. */
function placeOf(url: URL, last: number | undefined): Place {
  const [path, params] = [pathOf(url), new URLSearchParams(url.search)];
  const given = absolute(params);
  const length = relative(params) ?? last ?? (given ? undefined : LAST_DEFAULT);
  const range = length ? rangeEnding(Date.now(), length) : (given as Range);
  // The start page always ends now, also in a shared link.
  const follows = length !== undefined && !TIMED.includes(path);
  const bookmark = follows && path === "" && length !== LAST_DEFAULT ? spelled(length) : undefined;
  apply(params, { last: bookmark, ...(follows ? { from: undefined, to: undefined } : range) });
  return { path, params, range, last: length };
}

function apply(params: URLSearchParams, changes: Changes): URLSearchParams {
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") params.delete(name);
    else params.set(name, String(value));
  }
  return params;
}

function urlOf(path: string, params: URLSearchParams): string {
  return `${BASE.pathname}${path}${params.size ? `?${params}` : ""}`;
}

const [place, setPlace] = createSignal(placeOf(new URL(location.href), history.state?.last));

function enter(next: Place, how: "pushState" | "replaceState"): void {
  const isFirst = how === "replaceState" && history.state?.isFirst !== false;
  history[how]({ last: next.last, range: next.range, isFirst }, "", urlOf(next.path, next.params));
  setPlace(next);
}

document.querySelector("base")?.setAttribute("href", BASE.pathname);
enter(place(), "replaceState");
// Going back shows what was shown, not a newer range.
addEventListener("popstate", ({ state }) =>
  setPlace({ ...placeOf(new URL(location.href), undefined), ...state, params: new URLSearchParams(location.search) }),
);

/** The path below the base: `search`, `trace/4bf9…`, or empty. */
export const path = (): string => place().path;
export const param = (name: string): string | undefined => place().params.get(name) ?? undefined;
/** The chosen length of the range, if it ends now. It may begin a little earlier. */
export const last = (): number | undefined => place().last;
export const range = createRoot(() =>
  createMemo(() => place().range, place().range, { equals: (a, b) => a.from === b.from && a.to === b.to }),
);
/** What the user has chosen as the range. It stays the same while the range only moves on. */
export const chosenRange = createRoot(() => createMemo(() => JSON.stringify(last() ?? range())));

/** The URL of a view, with the tenant, the environment and the time range of this one. */
export function href(to: string, changes: Changes = {}): string {
  const kept = {
    tenant: param("tenant"),
    environment: param("environment"),
    ...(last() && !TIMED.includes(to) ? {} : range()),
  };
  return urlOf(to, apply(new URLSearchParams(), { ...kept, ...changes }));
}

/** The URL of this view with other parameters. */
export function hrefWith(changes: Changes): string {
  const replaced = "from" in changes ? { last: undefined } : {};
  return urlOf(path(), apply(new URLSearchParams(place().params), { ...replaced, ...changes }));
}

/** Goes to a URL. A range that ends now goes on doing so, unless the URL has another. */
export function go(address: string): void {
  const url = new URL(address, BASE);
  const given = absolute(url.searchParams);
  const same = !given || (given.from === range().from && given.to === range().to);
  enter(placeOf(url, same ? last() : undefined), url.href === location.href ? "replaceState" : "pushState");
}

/** Goes back in the history, but never leaves the page. */
export function back(): void {
  if (!history.state?.isFirst) history.back();
  else if (path() !== "")
    enter(placeOf(new URL(href(path().startsWith("trace/") ? "search" : ""), BASE), last()), "replaceState");
}

/** Changes parameters that are not worth a history entry, such as the selected span. The range stays. */
export function amend(changes: Changes): void {
  enter({ ...place(), params: apply(new URLSearchParams(place().params), changes) }, "replaceState");
}

/** Shows a range, or the time of this length that ends now. */
export function setRange(to: Range | number): void {
  const relative = typeof to === "number";
  const url = new URL(hrefWith(relative ? { last: undefined } : { ...to }), BASE);
  enter(placeOf(url, relative ? to : undefined), "pushState");
}

/** Moves a range that ends now to the present. */
export function refresh(): void {
  enter(placeOf(new URL(location.href), last()), "replaceState");
}

/** Lets links to views of the page change the URL without loading it again. */
export function followLinks(event: MouseEvent): void {
  const link = (event.target as Element).closest("a");
  const plain = event.button === 0 && !(event.ctrlKey || event.metaKey || event.shiftKey || event.altKey);
  const target = link?.getAttribute("href");
  if (!plain || event.defaultPrevented || !target?.startsWith(BASE.pathname) || link?.hasAttribute("target")) return;
  event.preventDefault();
  go(target);
}
