// A trace in a list, by its root span.

import { type JSX, Show } from "solid-js";
import { href } from "../address";
import { countOf, type FoundTrace } from "../api/search";
import { attribute } from "../api/values";
import { shortName } from "../format";
import { Failed } from "./parts";

const hasRoot = (trace: FoundTrace): boolean => trace.rootServiceName !== "<root span not yet received>";

/** With `atMatch`, the trace opens at what the search matched. */
export function traceHref(trace: FoundTrace, atMatch: boolean): string {
  const match = atMatch ? trace.spanSets[0]?.spans[0]?.spanID : undefined;
  return href(`trace/${trace.traceID.padStart(32, "0")}`, { match });
}

/** The link of a row. If the search has selected the message of an error, that follows the name. */
export function Request(props: { trace: FoundTrace; atMatch?: boolean }): JSX.Element {
  const name = (): string | undefined => props.trace.rootTraceName;
  return (
    <a data-row href={traceHref(props.trace, props.atMatch ?? false)} title={name()}>
      <bdi classList={{ soft: !name() }}>
        {shortName(name() ?? "") || (hasRoot(props.trace) ? "without a name" : "without a root span")}
      </bdi>
      <Show when={countOf(props.trace, "errorCount") > 0}>
        <Failed />
        <span class="soft">{attribute(props.trace.spanSets[0]?.spans[0]?.attributes, "statusMessage")}</span>
      </Show>
    </a>
  );
}

/** The service of the root; without a root, any. */
export function serviceOf(trace: FoundTrace): string {
  return (hasRoot(trace) ? trace.rootServiceName : Object.keys(trace.serviceStats ?? {})[0]) ?? "";
}
