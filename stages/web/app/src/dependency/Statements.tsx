// What the calls to a dependency ask for, by the time that they take in all.

import { Index, type JSX, Show } from "solid-js";
import { href } from "../address";
import { statements } from "../api/dependencies";
import type { DependencyType, Statements as Found, Statement } from "../api/types";
import { about, aboutCount, gapsOf, OF_UNKNOWN_SAMPLE } from "../estimate";
import { duration, percent } from "../format";
import { hasTooFew, TOO_FEW } from "../health/evidence";
import { createPacedRefinedLoad } from "../health/paced";
import { errorShare, isFailing } from "../health/trouble";
import { HAS_FAILED, withCondition } from "../query/conditions";
import { createListLength } from "../shell/scrolling";
import { EstimateNote } from "../ui/EstimateNote";
import { Loaded, Partial } from "../ui/states";

const FIRST = 8;
const ROWS_MAX = 100;
const NOUNS: Record<DependencyType, string> = { database: "Statement", queue: "Operation", external: "Route" };

function Row(props: { statement: Statement; found: Found; type: DependencyType }): JSX.Element {
  const written = (text: string): string => about(text, props.found.estimate, props.statement.requests);
  const share = (): number => props.statement.nanos / (props.found.nanos || 1);
  const errors = (): string =>
    hasTooFew("errorShare", props.statement, props.found.estimate)
      ? TOO_FEW
      : written(percent(errorShare(props.statement)));
  const standsAmongStatements = (): boolean =>
    props.type === "database" && props.found.statements.some(({ byName }) => !byName);
  const estimateOfCount = () => props.found.estimate ?? (props.found.extrapolated ? OF_UNKNOWN_SAMPLE : undefined);

  return (
    <tr>
      <td class="cut">
        <a data-row href={href("search", { q: props.statement.query, order: "slowest" })} title={props.statement.text}>
          <bdi class="mono">{props.statement.text || "without a name"}</bdi>
          <Show when={props.statement.byName && standsAmongStatements()}>
            <span class="soft"> name of the span, no statement</span>
          </Show>
        </a>
      </td>
      <td class="number wide">{aboutCount(props.statement.requests, estimateOfCount())}</td>
      <td class="number">
        <Show when={props.statement.errors} fallback={<span class="soft">{errors()}</span>}>
          <a
            class="amount"
            classList={{ failing: isFailing(props.statement, props.found.estimate) }}
            href={href("search", { q: withCondition(props.statement.query, HAS_FAILED) })}
            title="Show the failed ones"
          >
            {errors()}
          </a>
        </Show>
      </td>
      <td class="number">{written(duration(props.statement.nanos / Math.max(props.statement.requests, 1)))}</td>
      <td class="number wide">{written(duration(props.statement.nanos))}</td>
      <td class="share">
        <div>
          <span>{written(percent(share()))}</span>
          <span class="track wide">
            <i style={{ width: `${share() * 100}%` }} />
          </span>
        </div>
      </td>
    </tr>
  );
}

export function Statements(props: { query: string; type: DependencyType }): JSX.Element {
  const [limit, setLimit] = createListLength("statements", FIRST);
  const load = createPacedRefinedLoad("traces", () => ({ q: props.query, limit: ROWS_MAX }), statements);
  const title = (): string => `${NOUNS[props.type]}s by total time`;
  return (
    <section>
      <div class="heading">
        <h2>{title()}</h2>
        <EstimateNote load={load} />
      </div>
      <Loaded load={load} doing="Grouping calls">
        {(found) => (
          <>
            <Partial message={gapsOf(found())} />
            <table class="statements" aria-label={title()}>
              <thead>
                <tr>
                  <th>{NOUNS[props.type]}</th>
                  <th class="number wide">Calls</th>
                  <th class="number">Errors</th>
                  <th class="number">Mean</th>
                  <th class="number wide" aria-sort="descending">
                    Total
                  </th>
                  <th class="share">
                    <div>
                      <span>Share</span>
                    </div>
                  </th>
                </tr>
              </thead>
              <tbody>
                <Index each={found().statements.slice(0, limit())}>
                  {(statement) => <Row statement={statement()} found={found()} type={props.type} />}
                </Index>
              </tbody>
            </table>
            <Show
              when={found().statements.length > limit()}
              fallback={found().more && <p class="soft show-all">Those that take less time are not listed.</p>}
            >
              <button type="button" class="link show-all" onClick={() => setLimit(ROWS_MAX)}>
                Show {found().statements.length - FIRST} more
              </button>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}
