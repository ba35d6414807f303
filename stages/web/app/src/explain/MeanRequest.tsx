// The evidence below the findings: the mean request of one operation as a tree or flame graph, or the attributes.

import { createMemo, For, type JSX, Show } from "solid-js";
import { Dynamic } from "solid-js/web";
import { amend, hrefWith, param } from "../address";
import type { Explanation } from "../api/types";
import { Differences } from "../compare/Differences";
import { about } from "../estimate";
import { percent, shortName } from "../format";
import { onKeys } from "../keys";
import { withCondition } from "../query/conditions";
import { Choices } from "../ui/parts";
import { Empty } from "../ui/states";
import { inTracesWith, searchHref } from "./Findings";
import { Flames } from "./Flames";
import { type Call, estimateOf, operationsOf, type SideName, type Sides } from "./operations";
import { Tree } from "./Tree";

const FORMS = { Tree: undefined, "Flame graph": "flame", Attributes: "attributes" };
const SIDES: SideName[] = ["baseline", "window"];

const nameOf = ({ node }: Call): string => `${node.service} ${node.name}`;

function Attributes(props: { answer: Explanation }): JSX.Element {
  const { attributes, findings, window, baseline = window } = props.answer;
  return (
    <Show
      when={attributes.differences.length}
      fallback={<Empty title="No attribute stands out">No version, pod or other value accounts for a finding.</Empty>}
    >
      <Differences
        comparison={attributes}
        label="These"
        isSample
        spansHref={(condition, { selected }) =>
          selected
            ? searchHref(inTracesWith(findings[0]?.query ?? window.query, condition), window)
            : searchHref(withCondition("", condition), baseline)
        }
      />
    </Show>
  );
}

export function MeanRequest(props: { answer: Explanation; labels: Sides<string> }): JSX.Element {
  const operations = operationsOf(props.answer);
  const root = createMemo(() => operations.find((it) => nameOf(it) === param("operation")) ?? operations[0]);
  const isAttributes = (): boolean => param("view") === "attributes";
  onKeys({ f: () => amend({ view: param("view") === "flame" ? undefined : "flame" }) });
  return (
    <section class="evidence">
      <div class="heading">
        <div>
          <h2>{isAttributes() ? "Attributes" : "The mean request"}</h2>
          <Show when={operations.length > 1 && !isAttributes()}>
            <select
              class="button small"
              aria-label="Operation"
              onChange={({ target }) => amend({ operation: target.value })}
            >
              <For each={operations}>
                {(it) => (
                  <option value={nameOf(it)} selected={it === root()}>
                    {it.node.service} {shortName(it.node.name)} (
                    {about(percent(it.node.window.calls), estimateOf(props.answer.window))})
                  </option>
                )}
              </For>
            </select>
          </Show>
          <span class="soft wide">
            {isAttributes()
              ? "What sets the spans of the first finding apart, in a sample of them"
              : `Time on the critical path; the parts add up${props.answer.baseline ? ". Changes that may be chance are left out" : ""}`}
          </span>
        </div>
        <Choices
          label="Form"
          choices={Object.entries(FORMS).map(([label, view]) => ({
            label,
            href: hrefWith({ view }),
            on: param("view") === view,
            pick: () => amend({ view }),
          }))}
        />
      </div>
      <Show when={!isAttributes() && root()} keyed fallback={<Attributes answer={props.answer} />}>
        {(root) => (
          <Dynamic
            component={param("view") === "flame" ? Flames : Tree}
            root={root}
            sides={SIDES.filter((side) => root.own[side].calls > 0)}
            labels={props.labels}
            estimate={estimateOf(props.answer.window) ?? estimateOf(props.answer.baseline)}
          />
        )}
      </Show>
    </section>
  );
}
