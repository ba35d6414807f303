// The kinds of requests that enter the system: how long they take, and where they spend that time.

import { Index, type JSX, Show } from "solid-js";
import { href } from "../address";
import { breakdown } from "../api/changes";
import { explain, explainHref } from "../api/explain";
import type { BreakdownRow, Explanation, Overview } from "../api/types";
import { serviceColor } from "../colors";
import { type Estimate, gapsOf } from "../estimate";
import { duration, ESTIMATED, percent, shortName } from "../format";
import { Figure } from "../health/HealthTable";
import { createPacedLoad, createPacedRefinedLoad } from "../health/paced";
import { quote, rootsOf } from "../query/conditions";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Dot } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { type Spent, spentBy } from "./spent";

const ROOTS = "{ nestedSetParent < 0 }";
/** Pools ping their databases and consumers poll their queues, each in a trace of its own. Those are no requests. */
const FIRST_REQUESTS = '{ nestedSetParent < 0 && (span:request || span:call = "remote") && !span:connection }';
const [FIRST, ROWS_MAX] = [8, 50];

/** A table of totals has no trends, so a row gets those of its service that name its operation. */
function withTrends(row: BreakdownRow, overview: Overview | undefined): BreakdownRow {
  const [service, operation] = row.values;
  const condition = `span:operation = ${quote(operation ?? "")}`;
  const trends = overview?.services.find(({ name }) => name === service)?.trends ?? [];
  return { ...row, trends: trends.filter((trend) => trend.explain.q?.includes(condition)) };
}

function Shares(props: { spent: Spent }): JSX.Element {
  return (
    <>
      <div class="cut" title={`${props.spent.most.service} ${props.spent.most.name}`}>
        {percent(props.spent.share)} <bdi>{props.spent.most.service}</bdi>{" "}
        <bdi class="soft">{props.spent.most.depth ? shortName(props.spent.most.name) : "itself"}</bdi>
      </div>
      <div class="stack">
        <Index each={props.spent.services}>
          {(it) => (
            <i
              style={{ width: `${it().share * 100}%`, background: serviceColor(it().name) }}
              title={`${it().name}: ${percent(it().share)}`}
            />
          )}
        </Index>
      </div>
    </>
  );
}

function Kind(props: { row: BreakdownRow; tree: Explanation["tree"]; estimate: Estimate | undefined }): JSX.Element {
  const [service, operation] = [(): string => props.row.values[0] ?? "", (): string => props.row.values[1] ?? ""];
  const query = (): string => (service() && operation() ? rootsOf(service(), operation()) : props.row.query);
  // A sample may lack the slowest request.
  const slowest = (): string => `${props.estimate ? "≥ " : ""}${duration(props.row.max)}`;
  return (
    <tr>
      <td class="cut">
        <a data-row href={href("search", { q: query(), order: "slowest" })} title={`${service()} ${operation()}`}>
          <Dot service={service()} />
          <bdi>{shortName(operation()) || "without a name"}</bdi>
          <bdi class="owner soft cut">{service()}</bdi>
        </a>
      </td>
      <td class="number">
        <Figure numbers={props.row} of="latency" estimate={props.estimate} />
      </td>
      <td class="number soft wide">{props.row.requests ? slowest() : "–"}</td>
      <td class="cut">
        <a class="where" href={explainHref({ q: query(), baseline: "none" })}>
          <Show when={spentBy(props.tree, service(), operation())} fallback={<span class="link">Explain</span>}>
            {(spent) => <Shares spent={spent()} />}
          </Show>
        </a>
      </td>
    </tr>
  );
}

export function RequestKinds(props: { overview: Overview | undefined }): JSX.Element {
  const [limit, setLimit] = createListLength("requests", FIRST);
  const kinds = createPacedRefinedLoad(
    "counts",
    () => ({ q: FIRST_REQUESTS, by: ["service", "operation"], limit: limit(), totals: true }),
    breakdown,
  );
  const mean = createPacedLoad("traces", () => ({ q: ROOTS }), explain);
  return (
    <section>
      <div class="heading">
        <h2>Where requests spend their time</h2>
        <EstimateNote load={kinds} />
        <a class="link" href={href("search", { order: "slowest" })}>
          Slowest traces
        </a>
      </div>
      <Loaded load={kinds} doing="Timing requests">
        {(kinds) => (
          <>
            <Partial message={gapsOf(kinds()) ?? mean.error()?.message ?? mean.value()?.message} />
            <Show
              when={kinds().rows.length}
              fallback={
                <p class="soft">No traces begin with a request in {kinds().estimate ? "the sample" : "this time"}.</p>
              }
            >
              <table class="spent" aria-label="Kinds of requests">
                <thead>
                  <tr>
                    <th>Request</th>
                    <th class="number" title={ESTIMATED}>
                      ≈ p95
                    </th>
                    <th class="number wide">Slowest</th>
                    <th title="Time on the critical path, in a sample of the traces">Most time is in</th>
                  </tr>
                </thead>
                <tbody>
                  <Index each={kinds().rows}>
                    {(row) => (
                      <Kind
                        row={withTrends(row(), props.overview)}
                        tree={mean.value()?.tree ?? []}
                        estimate={kinds().estimate}
                      />
                    )}
                  </Index>
                </tbody>
              </table>
            </Show>
            <Show when={kinds().more}>
              <Show when={limit() === FIRST} fallback={<p class="soft show-all">Rarer requests are not listed.</p>}>
                <button type="button" class="link show-all" onClick={() => setLimit(ROWS_MAX)}>
                  Show more requests
                </button>
              </Show>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}
