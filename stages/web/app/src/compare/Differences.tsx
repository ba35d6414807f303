// The table of a comparison: for each value its share of both sides, as paired bars. Owns: where a value leads.

import { createSignal, For, type JSX, Show } from "solid-js";
import { href, hrefWith } from "../address";
import type { Comparison, Difference, Value } from "../api/summaries";
import { count, counted, percent } from "../format";
import { excluding, withCondition } from "../query/conditions";
import { Service } from "../ui/parts";
import { Partial } from "../ui/states";
import { FAILED, type Selection, SLOWEST } from "./selection";

export interface Compared extends Comparison, Selection {
  /** The text of the search box. */
  query: string;
  condition: string;
}

/** Attributes that are shown at first. */
const FIRST = 12;
const SIDES: Record<string, string> = { [FAILED]: "Failed", [SLOWEST]: "Slowest" };
const SERVICES = ["resource.service.name", "rootServiceName"];

export function Differences(props: { compared: Compared }): JSX.Element {
  const [all, setAll] = createSignal(false);
  const shown = (): Difference[] => props.compared.differences.slice(0, all() ? undefined : FIRST);
  const more = (): number => props.compared.differences.length - FIRST;
  const cut = (): string =>
    shown()
      .flatMap((it) => (it.truncated ? it.attribute : []))
      .join(", ");
  return (
    <>
      <Partial
        message={cut() && `There are too many values of ${cut()} to count all, so their shares may be too low.`}
      />
      <table class="differences" aria-label="Attributes, the largest difference first">
        <thead>
          <tr>
            <th class="attribute">Attribute</th>
            <th class="value">Value</th>
            <th class="bars">Share of spans</th>
            <th class="share number">
              <i class="dot selected" />
              {SIDES[props.compared.by] ?? "These"}
            </th>
            <th class="share number">
              <i class="dot others" />
              Others
            </th>
            <th class="narrowing">
              <span class="unseen">Change the query</span>
            </th>
          </tr>
        </thead>
        <For each={shown()}>{(difference) => <Attribute difference={difference} compared={props.compared} />}</For>
      </table>
      <Show when={more() > 0}>
        <button type="button" class="link rest" aria-expanded={all()} onClick={() => setAll(!all())}>
          {all() ? "Show fewer" : `Show ${counted(more(), "more attribute")}`}
        </button>
      </Show>
    </>
  );
}

function Attribute(props: { difference: Difference; compared: Compared }): JSX.Element {
  const [open, setOpen] = createSignal(false);
  const alike = (): Difference[] => props.difference.alike;
  return (
    <>
      <tbody>
        <For each={props.difference.values}>
          {(value, at) => (
            <tr>
              <td class="attribute">
                <Show when={at() === 0}>
                  <div>
                    <span class="cut" title={props.difference.attribute}>
                      {props.difference.attribute}
                    </span>
                    <Show when={alike().length > 0}>
                      <button
                        type="button"
                        class="link"
                        title={`The same counts: ${alike()
                          .map((it) => it.attribute)
                          .join(", ")}`}
                        aria-expanded={open()}
                        onClick={() => setOpen(!open())}
                      >
                        {alike().length} alike
                      </button>
                    </Show>
                  </div>
                </Show>
              </td>
              <Cells value={value} difference={props.difference} compared={props.compared} />
            </tr>
          )}
        </For>
      </tbody>
      <For each={open() ? alike() : []}>{(other) => <Attribute difference={other} compared={props.compared} />}</For>
    </>
  );
}

function Cells(props: { value: Value; difference: Difference; compared: Compared }): JSX.Element {
  const name = (): string => props.difference.attribute;
  const literal = (): string | null => props.value.literal;
  const equal = (): string => `${name()} ${literal() ? `= ${literal()}` : "!= nil"}`;
  const unequal = (): string =>
    props.value.literal ? excluding(name(), props.value.literal, props.difference.everywhere) : `${name()} = nil`;
  const narrowed = (condition: string): string =>
    hrefWith({ q: withCondition(props.compared.query, condition), words: undefined, by: props.compared.by });
  // Only the others may have the value.
  const within = (): string =>
    props.value.selected
      ? withCondition(props.compared.population, props.compared.condition)
      : props.compared.population;
  const share = (side: "selected" | "others"): number => props.value[side] / props.compared[side];
  const spans = (side: "selected" | "others"): string =>
    `${count(props.value[side])} of ${counted(props.compared[side], "span")}`;
  return (
    <>
      <td class="value cut">
        <a
          data-row
          href={href("search", { q: withCondition(within(), equal()) })}
          title={`${equal()}\n${spans("selected")}, against ${spans("others")}`}
        >
          <span class="unseen">{name()} </span>
          <Show
            when={SERVICES.includes(name())}
            fallback={(literal() && props.value.text) || <span class="soft">{props.value.text || "empty"}</span>}
          >
            <Service name={props.value.text} />
          </Show>
        </a>
      </td>
      <td class="bars">
        <For each={["selected", "others"] as const}>
          {(side) => (
            <i class={side} classList={{ some: share(side) > 0 }} style={{ width: `${share(side) * 100}%` }} />
          )}
        </For>
      </td>
      <td class="share number">{percent(share("selected"))}</td>
      <td class="share number soft">{percent(share("others"))}</td>
      <td class="narrowing number">
        <a class="link" href={narrowed(equal())} aria-label={`Only ${equal()}`}>
          Only
        </a>
        <a class="link" href={narrowed(unequal())} aria-label={`Exclude ${equal()}`}>
          Exclude
        </a>
      </td>
    </>
  );
}
