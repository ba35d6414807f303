// The values that divide the matching spans. A click adds one to the query, or takes it out again.

import { Index, type JSX, Show } from "solid-js";
import { hrefWith } from "../address";
import type { Facets as Answer, Facet } from "../api/types";
import { brief, counted, shortName } from "../format";
import type { Load } from "../load";
import { excluding, hasCondition, withCondition, withoutCondition } from "../query/conditions";
import { SERVICE } from "../query/known";
import { Dot } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";

const TITLES: Record<string, string> = {
  [SERVICE]: "Service",
  "resource.service.version": "Version",
  name: "Name",
  status: "Status",
  kind: "Kind",
  statusMessage: "Message",
};

function Value(props: {
  attribute: string;
  value: Facet["values"][number];
  spans: number;
  isEverywhere: boolean;
  query: string;
}): JSX.Element {
  const condition = (): string => `${props.attribute} = ${props.value.literal}`;
  const isOn = (): boolean => hasCondition(props.query, condition());
  const to = (q: string): string => hrefWith({ q, words: undefined });
  return (
    <li classList={{ on: isOn() }}>
      <i class="share" style={{ width: `${(props.value.count / props.spans) * 100}%` }} />
      <a
        href={to((isOn() ? withoutCondition : withCondition)(props.query, condition()))}
        title={`${props.value.value}: ${counted(props.value.count, "span")}`}
        aria-current={isOn() ? "true" : undefined}
      >
        <Show when={props.attribute === SERVICE}>
          <Dot service={props.value.value} />
        </Show>
        <span class="cut" classList={{ error: condition() === "status = error" }}>
          {shortName(props.value.value) || (props.attribute === SERVICE ? "no service" : "empty")}
        </span>
        <span class="soft">{brief(props.value.count)}</span>
      </a>
      <a
        class="link other"
        href={to(
          isOn()
            ? withoutCondition(props.query, condition())
            : withCondition(props.query, excluding(props.attribute, props.value.literal, props.isEverywhere)),
        )}
        aria-label={`${isOn() ? "Remove" : "Exclude"} ${props.value.value}`}
      >
        {isOn() ? "Remove" : "Exclude"}
      </a>
    </li>
  );
}

export function Facets(props: { load: Load<Answer>; query: string }): JSX.Element {
  return (
    <aside class="facets" classList={{ stale: props.load.loading() }} aria-label="Facets">
      <Partial message={props.load.value()?.message} onlySampled={props.load.value()?.onlySampled} />
      <Loaded load={props.load} doing="Counting values">
        {(answer) => (
          <Index
            each={answer().facets.toSorted((a, b) => Number(b.attribute in TITLES) - Number(a.attribute in TITLES))}
          >
            {(facet) => (
              <section>
                <h2 class="cut" title={facet().attribute}>
                  {TITLES[facet().attribute] ?? facet().attribute.replace(/^(span|resource)\./, "")}
                </h2>
                <ul>
                  <Index each={facet().values}>
                    {(value) => (
                      <Value
                        attribute={facet().attribute}
                        value={value()}
                        spans={answer().spans}
                        isEverywhere={facet().spans === answer().spans}
                        query={props.query}
                      />
                    )}
                  </Index>
                </ul>
              </section>
            )}
          </Index>
        )}
      </Loaded>
    </aside>
  );
}
