// The kinds of requests that enter the system: how long they take, and where they spend that time.

import type { JSX } from "@solidjs/web";
import { createMemo, createSignal, For, Show } from "solid-js";
import { href, type Range } from "../address";
import { breakdown } from "../api/changes";
import { explain, explainHref } from "../api/explain";
import { firstRequests, ROOT_REQUESTS } from "../api/firstRequests";
import type { BreakdownRow, Explanation, Overview } from "../api/types";
import { serviceColor } from "../colors";
import { type Estimate, gapsOf } from "../estimate";
import { duration, ESTIMATED, percent, shortName } from "../format";
import { Figure } from "../health/HealthTable";
import { createPacedLoad, createPacedRefinedLoad } from "../health/paced";
import { serviceHref } from "../health/parts";
import { quote, rootsOf } from "../query/conditions";
import { hasScopeAttributes } from "../scope";
import { createListLength } from "../shell/scrolling";
import { GroupName } from "../ui/AttributeMenu";
import { EstimateNote } from "../ui/EstimateNote";
import { Dot } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { type Column, createTable, Export, Headings } from "../ui/table";
import { type Spent, spentBy } from "./spent";

const ROOTS = "{ nestedSetParent < 0 }";
const REQUESTS = "span:request";
const BY = ["service", "operation"];
const FIRST = 8;
const ROWS_MAX = 200;

/** All requests count for a team or a namespace, whose traces mostly begin outside it, and if no trace has a root. */
async function kindsOf(range: Range, { sample }: { sample: boolean }, signal: AbortSignal) {
  const ask = async (condition: string) => {
    const q = `{ ${condition} && !span:connection }`;
    const answer = await breakdown(range, { q, by: BY, limit: ROWS_MAX, totals: true, sample }, signal);
    return { ...answer, q, areRoots: condition === ROOT_REQUESTS, areAll: condition === REQUESTS };
  };

  const first = hasScopeAttributes() ? undefined : await ask(await firstRequests(range, signal));
  return first?.rows.length ? first : ask(REQUESTS);
}

/** Groups, which sort a list that is too long for the page, have no maximum. */
function columnsOf(isWhole: boolean): Column<BreakdownRow>[] {
  return [
    { key: "operation", label: "Request", value: ({ values }) => values.join(" ") },
    { key: "p95", label: "p95", class: "number", title: ESTIMATED, unit: "ms", value: (row) => row.p95 / 1e6 },
    {
      key: "max",
      label: "Slowest",
      class: "number wide",
      unit: "ms",
      sortable: isWhole,
      value: (row) => row.max / 1e6,
    },
    { key: "where", label: "Most time is in", title: "Time on the critical path, in a sample of the traces" },
  ];
}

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
        <bdi class="soft">{props.spent.isOwnSpan ? "own span" : shortName(props.spent.most.name)}</bdi>
      </div>
      <div class="stack">
        <For each={props.spent.services} keyed={false}>
          {(it) => (
            <i
              style={{ width: `${it().share * 100}%`, background: serviceColor(it().name) }}
              title={`${it().name}: ${percent(it().share)}`}
            />
          )}
        </For>
      </div>
    </>
  );
}

function Kind(props: {
  row: BreakdownRow;
  areRoots: boolean;
  tree: Explanation["tree"];
  estimate: Estimate | undefined;
}): JSX.Element {
  const [service, operation] = [(): string => props.row.values[0] ?? "", (): string => props.row.values[1] ?? ""];
  const query = (): string =>
    service() && operation() && props.areRoots ? rootsOf(service(), operation()) : props.row.query;
  // A sample may lack the slowest request.
  const slowest = (): string => `${props.estimate ? "≥ " : ""}${duration(props.row.max)}`;
  return (
    <tr>
      <td class="cut">
        <GroupName query={query()}>
          <a data-row href={href("search", { q: query(), order: "slowest" })} title={`${service()} ${operation()}`}>
            <Dot service={service()} />
            <bdi>{shortName(operation()) || "without a name"}</bdi>
          </a>
          <a class="owner soft cut" href={serviceHref({ name: service(), query: query() })}>
            <bdi>{service()}</bdi>
          </a>
        </GroupName>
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
  const kinds = createPacedRefinedLoad("counts", () => ({}), kindsOf);
  // The tree must begin with the requests of the table. It keeps its question while the table is loaded again.
  const areAll = createMemo<boolean>((wereAll = false) => kinds.value()?.areAll ?? wereAll);
  // The sample costs more than the rest of the page, so it waits for a click.
  const [isAsked, setAsked] = createSignal(false);
  const mean = createPacedLoad(
    "traces",
    () => (isAsked() ? { q: hasScopeAttributes() || areAll() ? `{ ${REQUESTS} }` : ROOTS } : undefined),
    explain,
  );
  const ask = (): void => {
    if (isAsked()) mean.reload();
    else setAsked(true);
  };
  const columns = (): Column<BreakdownRow>[] => columnsOf(!kinds.value()?.more);
  const table = createTable(columns, () => kinds.value()?.rows ?? [], {
    rest: () => (kinds.value()?.more ? { q: kinds.value()?.q ?? "", by: BY } : undefined),
    answer: kinds.value,
  });
  return (
    <section>
      <div class="heading">
        <h2>Where requests spend their time</h2>
        <EstimateNote load={kinds} />
        <Show when={!mean.value() && kinds.value()?.rows.length}>
          <button type="button" class="link" disabled={isAsked() && !mean.error()} onClick={ask}>
            {isAsked() && !mean.error() ? "Explaining…" : "Explain all"}
          </button>
        </Show>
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
              fallback={<p class="soft">No requests in {kinds().estimate ? "the sample" : "this time"}.</p>}
            >
              <table class="spent" aria-label="Kinds of requests">
                <Headings columns={columns()} sorting={table} />
                <tbody>
                  <For each={table.rows().slice(0, limit())} keyed={false}>
                    {(row) => (
                      <Kind
                        row={withTrends(row(), props.overview)}
                        areRoots={kinds().areRoots}
                        tree={mean.value()?.tree ?? []}
                        estimate={kinds().estimate}
                      />
                    )}
                  </For>
                </tbody>
              </table>
              <Export name="requests" table={table} />
            </Show>
            <Show
              when={kinds().rows.length > limit()}
              fallback={kinds().more && <p class="soft show-all">Rarer requests are not listed.</p>}
            >
              <button type="button" class="link show-all" onClick={() => setLimit(ROWS_MAX)}>
                Show more requests
              </button>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}
