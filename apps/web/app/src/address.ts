// The page's one state: its URL.
// Owns: reading and changing it, the time range, and the remembered scope. A range that ends now stays relative in the
// URL, as `last=1h`. A URL without a range has the last 15 minutes.

import { createMemo, createRoot, createSignal, untrack } from "solid-js";
import { isPaused, setPaused } from "./live";
import { rangeEnding } from "./periods";
import { widened } from "./query/scope";
import { readStorage, writeStorage } from "./storage";
import { beforeNow, readTime } from "./time";

/** Unix milliseconds, `[from, to)`. */
export interface Range {
  from: number;
  to: number;
}

/** Parameters to set; `undefined` and the empty string remove one. */
export type Changes = Record<string, string | number | undefined>;

export const MINUTE = 60_000;
const LAST_DEFAULT = 15 * MINUTE;
const UNITS: Record<string, number> = { s: 1000, m: MINUTE, h: 60 * MINUTE, d: 1440 * MINUTE };
export const SCOPE_PARAMETERS = ["environment", "scope", "healthChecks"];
/** The latest time that the API takes. */
export const TIME_MAX = 2 ** 32 * 1000;

/** Longest query string that is sent in a URL. Proxies refuse one of 8 KB, and the server one of 64 KB. */
export const URL_QUERY_LENGTH_MAX = 4000;

/** Where the page is served, with any prefix. The `base` of the document is relative, so it is read once. */
export const BASE = new URL(".", document.baseURI);

interface Place {
  path: string;
  params: URLSearchParams;
  range: Range;
  /** The chosen length of the range, if it ends now. It may begin a little earlier. */
  last: number | undefined;
  /** When relative ranges end. */
  now: number;
}

/** The length to which "Back to now" returns. */
let lastChosen = LAST_DEFAULT;

function absolute(params: URLSearchParams): Range | undefined {
  const now = Date.now();
  const [from = 0, to = 0] = [params.get("from") ?? "", params.get("to") ?? "now"].map((text) =>
    Number(readTime(text, now)),
  );
  return from > 0 && to > from && to < TIME_MAX ? { from, to } : undefined;
}

/** The length of `last=1h`, or of `from=now-1h`. */
function relative(params: URLSearchParams): number | undefined {
  const from = (params.get("to") ?? "now") === "now" ? params.get("from") : undefined;
  const length = Math.round((beforeNow(params.get("last") ?? from ?? "") ?? 0) / 1000) * 1000;
  return length > 0 && length < Date.now() ? length : undefined;
}

/** A length in milliseconds, as the parameter `last` has it. */
export function spelled(length: number): string {
  const [unit, size] = Object.entries(UNITS).findLast(([, size]) => length % size === 0) ?? ["m", MINUTE];
  return `${length / size}${unit}`;
}

function pathOf(url: URL): string {
  return url.pathname.slice(BASE.pathname.length).replace(/\/$/, "");
}

function timeOf(params: URLSearchParams, now: number): Pick<Place, "range" | "last"> {
  const fixed = relative(params) ? undefined : absolute(params);
  const last = relative(params) ?? LAST_DEFAULT;
  return fixed ? { range: fixed, last: undefined } : { range: rangeEnding(now, last), last };
}

/** A range, or the length of one that ends now, as parameters. */
function timeParams(time: Range | number): Changes {
  if (typeof time !== "number") return { last: undefined, ...time };
  return { last: time === LAST_DEFAULT ? undefined : spelled(time), from: undefined, to: undefined };
}

function placeOf(url: URL, now = Date.now()): Place {
  const params = new URLSearchParams(url.search);
  const { range, last } = timeOf(params, now);
  return { path: pathOf(url), params: apply(params, timeParams(last ?? range)), range, last, now };
}

const scopeStorageKey = (params: URLSearchParams): string => `scope.${params.get("tenant") ?? ""}`;

function rememberedScope(params: URLSearchParams): Changes {
  return Object.fromEntries(new URLSearchParams(readStorage(scopeStorageKey(params))));
}

/** Whether it is the bare address of the server, which people type. Only that opens in the remembered scope. */
function isEntrance(path: string, params: URLSearchParams): boolean {
  return path === "" && [...params.keys()].every((name) => name === "tenant");
}

function withRememberedScope(url: URL): URL {
  if (isEntrance(pathOf(url), url.searchParams)) apply(url.searchParams, rememberedScope(url.searchParams));
  return url;
}

function apply(params: URLSearchParams, changes: Changes): URLSearchParams {
  for (const [name, value] of Object.entries(changes)) {
    if (value === undefined || value === "") params.delete(name);
    else params.set(name, String(value));
  }
  return params;
}

/** It is never the entrance, so it shows the same to everybody. */
function urlOf(path: string, params: URLSearchParams): string {
  const named = new URLSearchParams(params);
  if (isEntrance(path, params)) named.set("last", spelled(LAST_DEFAULT));
  const query = named.size ? `?${named}` : "";
  // The browser does not send a fragment, so a long address can be loaded again.
  return `${BASE.pathname}${path}${query.length > URL_QUERY_LENGTH_MAX ? "#" : ""}${query}`;
}

/** The URL of an address, with the parameters of its fragment in its query string. */
function parsed(address: string): URL {
  const url = new URL(address, BASE);
  if (url.hash.startsWith("#?")) {
    url.search = [url.search.slice(1), url.hash.slice(2)].filter(Boolean).join("&");
    url.hash = "";
  }
  return url;
}

const [place, setPlace] = createSignal(placeOf(withRememberedScope(parsed(location.href))));

function enter(next: Place, how: "pushState" | "replaceState"): void {
  const isFirst = how === "replaceState" && history.state?.isFirst !== false;
  history[how]({ now: next.now, isFirst }, "", urlOf(next.path, next.params));
  lastChosen = next.last ?? lastChosen;
  setPlace(next);
}

document.querySelector("base")?.setAttribute("href", BASE.pathname);
enter(place(), "replaceState");
// Going back shows what was shown, not a newer range.
addEventListener("popstate", ({ state }) => setPlace(placeOf(parsed(location.href), state?.now)));

/** The path below the base: `search`, `trace/4bf9…`, or empty. */
export const path = (): string => place().path;
export const params = (): URLSearchParams => place().params;
export const param = (name: string): string | undefined => place().params.get(name) ?? undefined;
/** The chosen length of the range, if it ends now. It may begin a little earlier. */
export const last = (): number | undefined => place().last;
export const range = createRoot(() =>
  createMemo(() => place().range, { equals: (a, b) => a.from === b.from && a.to === b.to }),
);
/** What the user has chosen as the range. It stays the same while the range only moves on. */
export const chosenRange = createRoot(() => createMemo(() => JSON.stringify(last() ?? range())));
/** The range of another URL, such as that of a pinned view. It moves with the page. */
export const rangeOf = (view: URLSearchParams): Range => timeOf(view, place().now).range;

const scope = (): Changes => Object.fromEntries(SCOPE_PARAMETERS.map((name) => [name, param(name)]));

/** Fixed times replace a relative range. A query loses the conditions of the scope, which the URL has by itself. */
function changed(kept: URLSearchParams, changes: Changes): URLSearchParams {
  if (changes.from) kept.delete("last");
  const q = typeof changes.q === "string" && changes.scope !== "all" ? { q: widened(changes.q, params()) } : {};
  return apply(kept, { ...changes, ...q });
}

/** The URL of a view, with the tenant, the scope and the time range of this one. */
export function href(to: string, changes: Changes = {}): string {
  // The start page ends a look beyond the scope.
  const restored = to === "" && param("scope") === "all" ? { scope: undefined, ...rememberedScope(params()) } : {};
  const kept = { tenant: param("tenant"), ...scope(), ...restored, ...timeParams(last() ?? range()) };
  return urlOf(to, changed(apply(new URLSearchParams(), kept), changes));
}

/** The URL of this view with other parameters. */
export function hrefWith(changes: Changes): string {
  return urlOf(path(), changed(new URLSearchParams(params()), changes));
}

/** The parameters that lead from a fixed range back to the present. */
export const untilNow = (): Changes => timeParams(last() ?? lastChosen);

/** The start page of the present, in the remembered scope of a tenant. */
export function homeHref(tenant = param("tenant")): string {
  const home = apply(new URLSearchParams(), { tenant });
  return urlOf("", apply(home, { ...rememberedScope(home), ...untilNow() }));
}

/** Goes to a URL. A link to exactly the shown times keeps a relative range. */
export function go(address: string): void {
  const url = parsed(address);
  const given = relative(url.searchParams) ? undefined : absolute(url.searchParams);
  if (last() && given?.from === range().from && given.to === range().to) apply(url.searchParams, untilNow());

  const next = placeOf(url, isPaused() ? place().now : Date.now());
  enter(next, url.href === parsed(location.href).href ? "replaceState" : "pushState");
}

/** Goes to a URL in place of this one, to which the back button must not lead again. */
export function redirect(address: string): void {
  enter(placeOf(parsed(address)), "replaceState");
}

/** Shows another scope, and remembers it for the next visit. */
export function setScope(changes: Changes): void {
  // The switch of health checks does not make the scope of a link the user's own.
  const kept = "healthChecks" in changes ? rememberedScope(params()) : scope();
  const chosen = apply(new URLSearchParams(), { ...kept, ...changes });
  writeStorage(scopeStorageKey(params()), String(chosen) || undefined);
  go(hrefWith({ ...changes, q: param("q") }));
}

/** Goes back in the history, but never leaves the page. */
export function back(): void {
  if (!history.state?.isFirst) history.back();
  else if (path() !== "") redirect(href(path().startsWith("trace/") ? "search" : ""));
}

/** Changes parameters that are not worth a history entry, such as the selected span. The range stays. */
export function amend(changes: Changes): void {
  const before = untrack(place);
  enter({ ...before, params: apply(new URLSearchParams(before.params), changes) }, "replaceState");
}

/** Shows a range, or the time of this length that ends now. */
export function setRange(to: Range | number): void {
  setPaused(false);
  enter(placeOf(parsed(hrefWith(timeParams(to)))), "pushState");
}

/** Moves a range that ends now to the present. */
export function refresh(): void {
  redirect(location.href);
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
