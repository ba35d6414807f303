// Says how current the numbers of the view are. It lies below the view, so nothing moves when it appears.

import { type JSX, Show } from "solid-js";
import { freshness } from "../api/freshness";
import { time, utc } from "../format";

export function Footer(): JSX.Element {
  return (
    <Show when={freshness().asOf || freshness().rolesMayLag || freshness().plainHistory}>
      <footer class="freshness soft">
        <Show when={freshness().asOf}>{(asOf) => <span title={utc(asOf())}>Counted as of {time(asOf())}. </span>}</Show>
        <Show when={freshness().rolesMayLag}>Late spans may still change some requests, calls and error origins. </Show>
        <Show when={freshness().plainHistory}>
          Spans from Tempo count as requests and errors by their kind and status.
        </Show>
      </footer>
    </Show>
  );
}
