// How current the numbers of a view are: docs/reference/api.md. Owns: the age that the page accepts.

import { createSignal } from "solid-js";
import { chosenRange, param, path, range } from "../address";
import { scopeKey } from "../scope";

/** With much traffic, the server then answers from its stored rollups alone. */
export const MAX_AGE = "2m";

export interface Freshness {
  /** Spans from this time on may be missing. Unix milliseconds. */
  asOf?: number;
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
    plainHistory: headers.has("X-Vivace-Plain-History"),
    deletedBefore: Date.parse(headers.get("X-Vivace-Deleted-Before") ?? "") || undefined,
  };
}

/** Adds an answer that the view shows. */
export function noteFreshness({ asOf, plainHistory, deletedBefore }: Freshness): void {
  const view = currentView();
  const end = range().to;
  setNoted((before) => {
    const earlier: Freshness = before?.view === view && before.end === end ? before : {};
    const oldest = asOf && earlier.asOf ? Math.min(asOf, earlier.asOf) : (asOf ?? earlier.asOf);
    return {
      view,
      end,
      asOf: oldest,
      plainHistory: plainHistory || earlier.plainHistory,
      deletedBefore: deletedBefore ?? earlier.deletedBefore,
    };
  });
}
