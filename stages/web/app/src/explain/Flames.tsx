// The mean request as a flame graph for each side, at one scale. Work in the background has graphs of its own.

import { For, type JSX } from "solid-js";
import { serviceColor } from "../colors";
import { about, type Estimate } from "../estimate";
import { millis, shortName } from "../format";
import { type Call, isWait, rowsOf, type SideName, type Sides, toneOf } from "./operations";

function Frame(props: { call: Call; side: SideName; within: number; estimate: Estimate | undefined }): JSX.Element {
  const { node, children, total, finding } = props.call;
  const { ms, calls } = total[props.side];
  // A wait is as wide as what follows it, which is no part of the wait.
  const took = about(millis(isWait(props.call) ? props.call.own[props.side].ms : ms), props.estimate);
  const text = `${calls >= 1.5 ? `${Math.round(calls)} × ` : ""}${shortName(node.name)}`;
  return (
    <div class="frame" style={{ width: `${(ms / props.within) * 100}%` }}>
      <p
        class={`cut ${toneOf(props.side === "window" ? finding : undefined)}`}
        style={{ "--color": serviceColor(node.service) }}
        title={`${node.service}: ${text}, ${took}`}
      >
        <bdi>{text}</bdi> · {took}
      </p>
      <div>
        <For
          each={children.filter((child) => child.node.background === node.background && child.total[props.side].ms > 0)}
        >
          {(child) => <Frame call={child} side={props.side} within={ms} estimate={props.estimate} />}
        </For>
      </div>
    </div>
  );
}

export function Flames(props: {
  root: Call;
  sides: SideName[];
  labels: Sides<string>;
  estimate: Estimate | undefined;
}): JSX.Element {
  const isBackground = (call: Call): boolean => call.node.background;
  return (
    <For each={[props.root, ...rowsOf(props.root, isBackground).filter(isBackground)]}>
      {(top) => (
        <For each={props.sides}>
          {(side) => (
            <figure class="flames">
              <figcaption class="soft">
                {props.labels[side]}
                {isBackground(top) && ", in the background"}: {about(millis(top.total[side].ms), props.estimate)}
              </figcaption>
              <Frame
                call={top}
                side={side}
                within={Math.max(top.total.window.ms, top.total.baseline.ms, 1e-6)}
                estimate={props.estimate}
              />
            </figure>
          )}
        </For>
      )}
    </For>
  );
}
