// How current the numbers of a view are: docs/reference/api.md. Owns: the age that the page accepts.

import { createSignal } from "solid-js";
import { chosenRange, param, path, range } from "../address";
import { scopeKey } from "../scope";

/** With much traffic, the server then counts the newest spans once for all viewers. */
export const MAX_AGE = "30s";

/** With this age, the server does not wait for that count. */
export const PREVIEW_AGE = "5m";
/** An older answer is only a preview. */
const CURRENT_MS = 60_000;

/** The loads that accept a preview, by their signal, with its time once they have got one. */
export const previews = new WeakMap<AbortSignal, { asOf?: number }>();

/** By the server's clock, because that of the browser may be wrong. */
export function isPreview(headers: Headers): boolean {
  return Date.parse(headers.get("Date") ?? "") - (freshnessOf(headers).asOf ?? Infinity) > CURRENT_MS;
}

export interface Freshness {
  /** Spans from this time on may be missing. Unix milliseconds. */
  asOf?: number;
  /** Late spans may still change which spans are requests, calls and origins of errors. */
  rolesMayLag?: boolean;
  /** Some spans are from Tempo, which knows no roles. */
  plainHistory?: boolean;
  /** The disk limit has deleted spans of the range, up to this time. Unix milliseconds. */
  deletedBefore?: number;
}

const [noted, setNoted] = createSignal<Freshness & { view: string; end: number }>();

const currentView = (): string =>
  JSON.stringify([path(), chosenRange(), ...["name", "q", "order"].map(param), scopeKey()]);

/** That of all answers for this view since its last refresh. Reactive. */
export const freshness = (): Freshness => (noted()?.view === currentView() ? (noted() ?? {}) : {});

export function freshnessOf(headers: Headers): Freshness {
  const time = headers.get("X-Vivace-As-Of");
  return {
    asOf: time ? Date.parse(time) : undefined,
    rolesMayLag: headers.has("X-Vivace-Roles-May-Lag"),
    plainHistory: headers.has("X-Vivace-Plain-History"),
    deletedBefore: Date.parse(headers.get("X-Vivace-Deleted-Before") ?? "") || undefined,
  };
}

/** Adds an answer that the view shows. */
export function noteFreshness({ asOf, rolesMayLag, plainHistory, deletedBefore }: Freshness): void {
  const earlier = noted()?.end === range().to ? freshness() : {};
  const oldest = asOf && earlier.asOf ? Math.min(asOf, earlier.asOf) : (asOf ?? earlier.asOf);
  setNoted({
    view: currentView(),
    end: range().to,
    asOf: oldest,
    rolesMayLag: rolesMayLag || earlier.rolesMayLag,
    plainHistory: plainHistory || earlier.plainHistory,
    deletedBefore: deletedBefore ?? earlier.deletedBefore,
  });
}
