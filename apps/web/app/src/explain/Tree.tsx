// The mean request as a table. A folded row has the time of its descendants, so the rows in view always add up.

import type { JSX } from "@solidjs/web";
import { createMemo, createSignal, For, Show } from "solid-js";
import { about, type Estimate } from "../estimate";
import { change, counted, millis, percent, shortName } from "../format";
import { Dot } from "../ui/parts";
import { type Call, isWait, rowsOf, type SideName, type Sides, toneOf } from "./operations";

/** A larger tree opens only the paths to its findings. */
const UNFOLDED_MAX = 12;

interface Props {
  root: Call;
  /** The sides that have this operation. */
  sides: SideName[];
  labels: Sides<string>;
  estimate: Estimate | undefined;
}

const calls = (mean: number): string => String(mean >= 10 ? Math.round(mean) : Number(mean.toPrecision(2)));

/** With `isTotal`, the times include those of the descendants. */
function Times(props: {
  call: Call;
  isTotal: boolean;
  sides: SideName[];
  estimate: Estimate | undefined;
}): JSX.Element {
  const values = (): Call["own"] => (props.isTotal ? props.call.total : props.call.own);
  const hasChanged = (): boolean => props.call.node.changed[props.isTotal ? "totalMs" : "ms"];
  return (
    <>
      <For each={props.sides}>
        {(side) => (
          <td class={["number", { "soft wide": side !== props.sides.at(-1) }]}>
            {values()[side].calls ? about(millis(values()[side].ms), props.estimate) : "none"}
          </td>
        )}
      </For>
      <Show when={props.sides.length > 1}>
        <Show
          when={hasChanged()}
          fallback={
            <td class="number soft" title="No more than chance">
              –
            </td>
          }
        >
          <td class="number delta">{about(change(values().window.ms - values().baseline.ms), props.estimate)}</td>
        </Show>
      </Show>
    </>
  );
}

function Row(props: {
  call: Call;
  sides: SideName[];
  isFolded: boolean;
  longest: number;
  estimate: Estimate | undefined;
  toggle: () => void;
}): JSX.Element {
  const { node, children, finding } = props.call;
  const values = (): Call["own"] => (props.isFolded ? props.call.total : props.call.own);
  const [first = 0, last = first] = props.sides.map((side) => props.call.repeats[side]);
  const isSpan = ["operation", "statement"].includes(node.kind);
  const errors = (): number => values().window.errors / (values().window.calls || 1);
  return (
    <tr class={toneOf(finding)}>
      <td class="cut">
        <div class="call" style={{ "--depth": Math.min(node.depth, 12) }}>
          <Show when={children.length} fallback={<i class="fold" />}>
            <button
              type="button"
              class="fold"
              aria-label={`Calls of ${node.name}`}
              aria-expanded={props.isFolded ? "false" : "true"}
              onClick={() => props.toggle()}
            />
          </Show>
          <Dot service={node.service} />
          <span class="cut" title={node.name}>
            <bdi class={{ mono: node.kind === "statement", soft: !isSpan }}>{shortName(node.name)}</bdi>{" "}
            <bdi class="soft">
              {node.kind === "operation" && node.service}
              {props.isFolded && children.length > 0 && " · with its calls"}
              {node.background && <i> · in the background</i>}
            </bdi>
          </span>
          <Show when={errors() > 0}>
            <span
              class={["failures", toneOf(finding) === "failing" ? "error" : "soft"]}
              title="Errors that began here, per call"
            >
              {about(percent(errors()), props.estimate)} fail here
            </span>
          </Show>
        </div>
      </td>
      <td class="number">
        <Show when={node.changed.calls && calls(first) !== calls(last)} fallback={calls(last)}>
          {calls(first)} → <b>{calls(last)}</b>
        </Show>
      </td>
      <Times call={props.call} isTotal={props.isFolded} sides={props.sides} estimate={props.estimate} />
      <td class="lengths wide">
        <For each={props.sides}>
          {(side) => <i class={side} style={{ width: `${Math.min(values()[side].ms / props.longest, 1) * 100}%` }} />}
        </For>
      </td>
    </tr>
  );
}

const hasChange = ({ rank, node, children }: Call): boolean =>
  rank < Infinity || Object.values(node.changed).includes(true) || children.some(hasChange);

/** One row for the calls that are left out, so that the table still adds up. */
function Unchanged(props: { calls: Call[]; estimate: Estimate | undefined; show: () => void }): JSX.Element {
  const time = (side: SideName): string => {
    const awaited = props.calls.filter(({ node }) => !node.background);
    const sum = awaited.reduce((sum, { total }) => sum + total[side].ms, 0);
    return about(millis(sum), props.estimate);
  };
  return (
    <tr class="plain">
      <td colspan="2">
        <button type="button" class="link" onClick={() => props.show()}>
          Show {counted(props.calls.length, "unchanged call")}
        </button>
      </td>
      <td class="number soft wide">{time("baseline")}</td>
      <td class="number">{time("window")}</td>
      <td class="number soft">–</td>
      <td class="wide" />
    </tr>
  );
}

export function Tree(props: Props): JSX.Element {
  const isLarge = rowsOf(props.root).length > UNFOLDED_MAX && props.root.rank < Infinity;
  const [chosen, setChosen] = createSignal(new Map<Call, boolean>());
  const isFolded = (call: Call): boolean => chosen().get(call) ?? (isLarge && call.rank === Infinity && !isWait(call));
  const [showsAll, setShowsAll] = createSignal(props.sides.length < 2 || props.root.rank === Infinity);
  const isHidden = (call: Call): boolean => !showsAll() && !hasChange(call);
  const branches = createMemo(() => rowsOf(props.root, (call) => isFolded(call) || isHidden(call)));
  const rows = createMemo(() => branches().filter((call) => !isHidden(call)));
  const hidden = (): Call[] => branches().filter(isHidden);
  const longest = createMemo(() =>
    Math.max(
      1e-6,
      ...rows().flatMap((call) => props.sides.map((side) => call[isFolded(call) ? "total" : "own"][side].ms)),
    ),
  );
  return (
    <table class="mean" aria-label="The mean request">
      <thead>
        <tr>
          <th>Call</th>
          <th class="number" title="For each call of the row above">
            {props.estimate ? "≈ Calls" : "Calls"}
          </th>
          <For each={props.sides}>
            {(side) => <th class={["number", { wide: side !== props.sides.at(-1) }]}>{props.labels[side]}</th>}
          </For>
          {props.sides.length > 1 && <th class="number">Change</th>}
          <td class="lengths wide" />
        </tr>
      </thead>
      <tbody>
        <For each={rows()}>
          {(call) => (
            <Row
              call={call}
              sides={props.sides}
              isFolded={isFolded(call)}
              longest={longest()}
              estimate={props.estimate}
              toggle={() => setChosen(new Map(chosen()).set(call, !isFolded(call)))}
            />
          )}
        </For>
        <Show when={hidden().length}>
          <Unchanged calls={hidden()} estimate={props.estimate} show={() => setShowsAll(true)} />
        </Show>
      </tbody>
      <tfoot>
        <tr>
          <td colspan="2">In all{rows().some(({ node }) => node.background) && ", without the background"}</td>
          <Times call={props.root} isTotal sides={props.sides} estimate={props.estimate} />
          <td class="wide" />
        </tr>
      </tfoot>
    </table>
  );
}
