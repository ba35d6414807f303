// The slowest traces are those that took longest as a whole. This offers those in which the matching spans were slow.

import { type JSX, Show } from "solid-js";
import { hrefWith, range } from "../address";
import { instant } from "../api/summaries";
import { createLoad } from "../load";
import { conditionsOf, withStage } from "../query/conditions";
import { QUANTILE_ERROR, slowerThan } from "../query/slow";

export function OwnTime(props: { query: string }): JSX.Element {
  const isOffered = (): boolean =>
    conditionsOf(props.query)?.every((condition) => !/duration/i.test(condition)) ?? false;
  // An estimate will do for a threshold.
  const load = createLoad(
    () =>
      isOffered() ? { q: withStage(props.query, "quantile_over_time(duration, 0.95)"), range: range() } : undefined,
    async ({ q, range }, signal) =>
      Number((await instant(range, { q, sample: true }, signal)).series[0]?.value ?? 0) * 1e9 * (1 - QUANTILE_ERROR),
  );
  return (
    <p class="soft own-time">
      Ordered by the time of the whole trace.{" "}
      <Show when={load.value()}>
        <a class="link" href={hrefWith({ q: slowerThan(props.query, load.value()), words: undefined })}>
          Show only those in which the matching span was slow
        </a>
      </Show>
    </p>
  );
}
