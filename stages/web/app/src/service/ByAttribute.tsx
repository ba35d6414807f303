// The requests of a service by operation, version, pod, caller or any attribute.

import { createSignal, For, type JSX, Show } from "solid-js";
import { go, href, hrefWith, param } from "../address";
import { breakdown } from "../api/changes";
import { explainHref } from "../api/explain";
import type { BreakdownRow, ServiceHealth } from "../api/types";
import { attributes } from "../box/names";
import { gapsOf } from "../estimate";
import { shortName } from "../format";
import { HealthTable } from "../health/HealthTable";
import { createPacedRefinedLoad } from "../health/paced";
import { Minute } from "../health/parts";
import { deploysOf } from "../health/trouble";
import { createLoad } from "../load";
import { conditionsOf, withCondition } from "../query/conditions";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Choices } from "../ui/parts";
import { withCode } from "../ui/Suggestions";
import { Loaded, Partial } from "../ui/states";

const NAMED = new Map(["Operation", "Version", "Pod", "Caller"].map((label) => [label.toLowerCase(), label]));
const [FIRST, ROWS_MAX] = [15, 200];

const by = (): string => param("by") ?? "operation";

function AnyAttribute(): JSX.Element {
  const [focused, setFocused] = createSignal<true>();
  const names = createLoad(focused, attributes);
  return (
    <>
      <input
        class="field"
        list="attribute-names"
        aria-label="Any attribute"
        placeholder="Any attribute"
        spellcheck={false}
        value={NAMED.has(by()) ? "" : by()}
        onFocus={() => setFocused(true)}
        onChange={({ target }) => go(hrefWith({ by: target.value.trim() }))}
      />
      <datalist id="attribute-names">
        <For each={names.value()?.items}>{(name) => <option value={name} />}</For>
      </datalist>
      <Show when={names.value()?.isCut}>
        <span class="soft">Not all attributes are listed.</span>
      </Show>
    </>
  );
}

function Since(props: { row: BreakdownRow }): JSX.Element {
  return (
    <Show when={props.row.sinceMs}>
      {(since) => (
        <span class="soft">
          new since <Minute millis={since()} />
        </span>
      )}
    </Show>
  );
}

/** The other requests of the service; nothing if no single filter selects them. */
function othersThan(row: BreakdownRow, service: ServiceHealth): string | undefined {
  const own = conditionsOf(row.query)?.filter((it) => !conditionsOf(service.query)?.includes(it));
  return own?.length ? withCondition(service.query, `!(${own.join(" && ")})`) : undefined;
}

export function ByAttribute(props: { service: ServiceHealth }): JSX.Element {
  const [limit, setLimit] = createListLength("values", FIRST);
  const load = createPacedRefinedLoad(
    "counts",
    () => ({
      ...(param("namespace") ? { q: props.service.query } : { service: props.service.name }),
      by: [by()],
      limit: limit(),
    }),
    breakdown,
  );
  const Explain = (it: { row: BreakdownRow }): JSX.Element => {
    // Operations do different work, so one is no baseline for another.
    const others = (): string | undefined =>
      by() === "operation" || load.value()?.rows.length === 1 ? undefined : othersThan(it.row, props.service);
    return (
      <Show when={conditionsOf(it.row.query)}>
        <a class="link" href={explainHref({ q: it.row.query, baselineQuery: others() })}>
          {others() ? "Against the others" : "Where its time goes"}
        </a>
      </Show>
    );
  };
  return (
    <section class="by-attribute">
      <div class="heading">
        <h2>Requests by</h2>
        <Choices
          label="Requests by"
          choices={[...NAMED].map(([key, label]) => ({ label, href: hrefWith({ by: key }), on: by() === key }))}
        />
        <AnyAttribute />
        <EstimateNote load={load} />
      </div>
      <Loaded load={load} doing="Grouping requests">
        {(answer) => (
          <div classList={{ stale: load.loading() }}>
            <Partial message={gapsOf(answer())} />
            <Show when={answer().hint}>{(hint) => <p class="notice">{withCode(hint())}</p>}</Show>
            <HealthTable
              label={`Requests by ${by()}`}
              headings={[NAMED.get(by()) ?? by(), "Change", "Explain"]}
              rows={answer().rows}
              timeline={answer().timeline}
              estimate={answer().estimate}
              marks={() => deploysOf(props.service)}
              Name={(it) => (
                <a data-row href={href("search", { q: it.row.query })} title={it.row.values[0] ?? undefined}>
                  <bdi classList={{ soft: !it.row.values[0] }}>{shortName(it.row.values[0] ?? "none") || "empty"}</bdi>
                </a>
              )}
              Note={Since}
              Last={Explain}
            />
            <Show when={answer().more}>
              <Show when={limit() === FIRST} fallback={<p class="soft show-all">Rarer values are not listed.</p>}>
                <button type="button" class="link show-all" onClick={() => setLimit(ROWS_MAX)}>
                  Show more values
                </button>
              </Show>
            </Show>
          </div>
        )}
      </Loaded>
    </section>
  );
}
