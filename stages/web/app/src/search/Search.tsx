// Which requests: their number and durations over time, facets, and the traces as a table or as points.

import { createEffect, createMemo, createSignal, type JSX, Match, on, Show, Switch } from "solid-js";
import { href, hrefWith, param, range } from "../address";
import { hasCode } from "../api/http";
import type { Search as SearchRequest } from "../api/search";
import type { Suggestion } from "../api/types";
import { isExplained, unresolved } from "../box/check";
import { Durations } from "../charts/Heatmap";
import { count, counted } from "../format";
import { conditionsOf, isFailure, isMetrics, withStage } from "../query/conditions";
import { SERVICE } from "../query/known";
import { suggestionsOf } from "../sentence";
import { createNewest, Earlier } from "../ui/Earlier";
import { Choices, useTitle } from "../ui/parts";
import { Suggestions } from "../ui/Suggestions";
import { Empty, Loaded, Partial, Waiting } from "../ui/states";
import { createFacets, Facets } from "./Facets";
import { Histogram } from "./Histogram";
import { PlanBelow, WithPlan } from "./PlanNote";
import { createSearch, Reach } from "./Reach";
import { Results } from "./Results";
import { isUnfinished } from "./rounds";
import { Scatter } from "./Scatter";
import { createSeries, Series } from "./Series";
import "./search.css";

/** Traces of the table at first, and after each "more". */
const LIMITS = [50, 250, 1000];
const POINTS = 500;

const query = (): string => param("q")?.trim() || "{ }";
const order = (): SearchRequest["order"] => (param("order") === "slowest" ? "slowest" : "newest");
const isScatter = (): boolean => param("view") === "scatter";

/** The table shows the service of a matching span, and for errors its message. */
function withColumns(query: string): string {
  const conditions = conditionsOf(query);
  if (!conditions?.length) return query;
  return withStage(query, `select(${SERVICE}${conditions.some(isFailure) ? ", statusMessage" : ""})`);
}

function Invalid(): JSX.Element {
  return (
    <div class="state soft" data-state="error">
      <p>
        Correct the query above, or use plain words, such as <code>checkout slow</code>. Some queries that work:
      </p>
      <ul class="examples mono">
        {[
          "{ status = error }",
          "{ duration > 500ms }",
          '{ name =~ "GET .*" && kind = server }',
          "{ } | rate() by (resource.service.name)",
        ].map((q) => (
          <li>
            <a class="link" href={href("search", { q })}>
              {q}
            </a>
          </li>
        ))}
      </ul>
    </div>
  );
}

function Nothing(props: { suggestions: Suggestion[] }): JSX.Element {
  const newest = createNewest(query);
  return (
    <Empty title="No trace matches in this time">
      <Suggestions suggestions={props.suggestions} />
      <Earlier start={newest.value()?.start} />
      <Show when={!props.suggestions.length && newest.value() && !newest.value()?.start}>
        <p>
          None does in the last 7 days. Leave out a condition, or{" "}
          <a class="link" href={href("search")}>
            begin with all traces
          </a>
          .
        </p>
      </Show>
    </Empty>
  );
}

function Traces(): JSX.Element {
  const [step, setStep] = createSignal(0);
  createEffect(on(createMemo(query), () => setStep(0)));
  const limit = (): number => (isScatter() ? POINTS : (LIMITS[step()] ?? POINTS));
  const found = createSearch(() => ({
    q: withColumns(query()),
    order: order(),
    range: range(),
    limit: limit(),
    hints: true,
  }));
  const summary = createFacets(query);
  // Counts are limited to a shorter time range than searches.
  const isCounted = (): boolean => !hasCode(summary.error(), "range_too_long");
  const title = (traces: number): string => {
    if (!found.value()?.done || isUnfinished(found.value())) return `${counted(traces, "trace")} so far`;
    return traces < limit() ? counted(traces, "trace") : `The ${count(traces)} ${order()} traces`;
  };
  return (
    <Show when={!isExplained(found.error())} fallback={<Invalid />}>
      <WithPlan load={found}>
        <Loaded load={found} doing="Searching">
          {(answer) => (
            <Show
              when={answer().traces.length}
              fallback={
                <>
                  <Partial message={answer().message} />
                  <Reach load={found} />
                  <Show when={!isUnfinished(answer())} fallback={<Empty title="No trace matches so far" />}>
                    <Nothing suggestions={suggestionsOf(answer())} />
                  </Show>
                </>
              }
            >
              <div class="search">
                <section>
                  <Partial message={answer().message} />
                  <Suggestions suggestions={suggestionsOf(answer())} notice />
                  <Show
                    when={isCounted()}
                    fallback={
                      <p class="notice" data-state="partial">
                        This time is too long for counts and facets. The traces are exact.
                      </p>
                    }
                  >
                    <div class="overview">
                      <Histogram query={query()} facets={summary.value()} />
                      <Durations query={query()} range={range()} height={124} />
                    </div>
                  </Show>
                  <div class="heading">
                    <h2 aria-live="polite">{title(answer().traces.length)}</h2>
                    <Choices
                      label="Order"
                      choices={[
                        { label: "Newest", href: hrefWith({ order: undefined }), on: order() === "newest" },
                        { label: "Slowest", href: hrefWith({ order: "slowest" }), on: order() === "slowest" },
                      ]}
                    />
                    <Choices
                      label="Form"
                      choices={[
                        { label: "Table", href: hrefWith({ view: undefined }), on: !isScatter() },
                        { label: "Scatter", href: hrefWith({ view: "scatter" }), on: isScatter() },
                      ]}
                    />
                  </div>
                  <Reach load={found} />
                  <div classList={{ stale: found.loading() && !found.unfinished() }}>
                    <Show when={!isScatter()} fallback={<Scatter traces={answer().traces} query={query()} />}>
                      <Results traces={answer().traces} query={query()} isSlowest={order() === "slowest"} />
                      <Show when={answer().traces.length >= limit() && step() < LIMITS.length - 1}>
                        <button type="button" class="link next" onClick={() => setStep(step() + 1)}>
                          Show more
                        </button>
                      </Show>
                    </Show>
                  </div>
                </section>
                <Show when={isCounted()}>
                  <Facets load={summary} query={query()} />
                </Show>
              </div>
            </Show>
          )}
        </Loaded>
      </WithPlan>
    </Show>
  );
}

function Metrics(): JSX.Element {
  const series = createSeries(query);
  return (
    <Show when={!isExplained(series.error())} fallback={<Invalid />}>
      <Series load={series} />
      <PlanBelow load={series} />
    </Show>
  );
}

export default function Search(): JSX.Element {
  useTitle(() => param("words") ?? param("q") ?? "Search");
  return (
    <>
      <h1 class="unseen">Search</h1>
      <Switch fallback={<Traces />}>
        <Match when={unresolved()}>
          <Waiting doing="Reading the words" />
        </Match>
        <Match when={isMetrics(query())}>
          <Metrics />
        </Match>
      </Switch>
    </>
  );
}
