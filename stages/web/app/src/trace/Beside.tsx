// Two traces side by side at one scale, and where their time differs most.

import { createSignal, For, type JSX, Show } from "solid-js";
import { go, href, hrefWith, MINUTE, param } from "../address";
import { countOf, durationOf, search, startOf } from "../api/search";
import { count, counted, duration, shortName } from "../format";
import { createLoad } from "../load";
import { quote } from "../query/conditions";
import { traceIdOf } from "../query/traceId";
import { Failed, Service, Time } from "../ui/parts";
import { Loaded, Partial } from "../ui/states";
import { fetchTrace } from "./fetchTrace";
import type { Trace } from "./layout";
import { labelOf, millisOf, nameOf, serviceOf, spanCount } from "./outline";
import { operationsOf } from "./sums";
import { createView } from "./view";
import { Waterfall } from "./Waterfall";

const DIFFERENCES = 5;
/** Those with less self time cannot be among the largest differences. */
const OPERATIONS_MAX = 1000;

function Choose(props: { trace: Trace }): JSX.Element {
  const [wrong, setWrong] = createSignal(false);
  const others = createLoad(
    () => props.trace.traceId,
    async (id, signal) => {
      const q = `{ nestedSetParent < 0 && resource.service.name = ${quote(serviceOf(props.trace, 0))} && name = ${quote(nameOf(props.trace, 0))} }`;
      const start = millisOf(props.trace, 0);
      const found = await search(
        { q, range: { from: Math.max(start - 60 * MINUTE, 1), to: start + MINUTE }, order: "newest", limit: 11 },
        signal,
      );
      return found.traces.filter((trace) => trace.traceID.padStart(32, "0") !== id);
    },
  );
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const found = traceIdOf(String(new FormData(event.target as HTMLFormElement).get("id")));
    if (!setWrong(!found)) go(hrefWith({ with: found }));
  };
  return (
    <section class="sheet choose">
      <form onSubmit={submit}>
        <input
          class="field"
          name="id"
          aria-label="Id or address of another trace"
          placeholder="Id or address of another trace"
        />
        <button type="submit" class="button">
          Show beside
        </button>
      </form>
      <Show when={wrong()}>
        <p class="error" role="alert">
          That has no trace id in it.
        </p>
      </Show>
      <Loaded load={others} doing="Looking for requests of the same name">
        {(traces) => (
          <Show
            when={traces().length}
            fallback={<p class="soft">There was no other request of this name in that hour.</p>}
          >
            <table>
              <thead>
                <tr>
                  <th class="name">Or another of this name</th>
                  <th class="number">Spans</th>
                  <th class="number">Duration</th>
                </tr>
              </thead>
              <tbody>
                <For each={traces()}>
                  {(trace) => (
                    <tr>
                      <td>
                        <a data-row href={hrefWith({ with: trace.traceID })}>
                          {countOf(trace, "errorCount") > 0 && <Failed />}
                          <Time millis={startOf(trace)} />
                        </a>
                      </td>
                      <td class="number soft">{count(countOf(trace, "spanCount"))}</td>
                      <td class="number">{duration(durationOf(trace))}</td>
                    </tr>
                  )}
                </For>
              </tbody>
            </table>
          </Show>
        )}
      </Loaded>
    </section>
  );
}

interface Difference {
  service: string;
  name: string;
  /** Self time in each trace. */
  times: [number, number];
}

function differences(traces: [Trace, Trace]): Difference[] {
  const all = new Map<string, Difference>();
  traces.forEach((trace, side) => {
    for (const { span, selfTime } of operationsOf(trace).slice(0, OPERATIONS_MAX)) {
      const [service, name] = [serviceOf(trace, span), labelOf(trace, span)];
      const key = JSON.stringify([service, name]);
      if (!all.has(key)) all.set(key, { service, name, times: [0, 0] });
      all.get(key)!.times[side]! += selfTime;
    }
  });
  const size = ({ times }: Difference): number => Math.abs(times[0] - times[1]);
  return [...all.values()].sort((a, b) => size(b) - size(a)).slice(0, DIFFERENCES);
}

function Pair(props: { traces: [Trace, Trace] }): JSX.Element {
  const whole = Math.max(...props.traces.map((trace) => trace.durationNanos));
  const cell = (nanos: number): string => (nanos ? duration(nanos) : "none");
  return (
    <div class="pair">
      <div>
        <Partial message={props.traces[1].message} />
        <table>
          <thead>
            <tr>
              <th class="name">Largest differences in self time</th>
              <th class="wide">Service</th>
              <th class="number">This</th>
              <th class="number">Other</th>
              <th class="number wide">Difference</th>
            </tr>
          </thead>
          <tbody>
            <For each={differences(props.traces)}>
              {({ service, name, times: [one, other] }) => (
                <tr>
                  <td class="cut">{shortName(name)}</td>
                  <td class="wide">
                    <Service name={service} />
                  </td>
                  <td class="number">{cell(one)}</td>
                  <td class="number">{cell(other)}</td>
                  <td class="number wide">{`${one < other ? "−" : "+"}${duration(Math.abs(one - other))}`}</td>
                </tr>
              )}
            </For>
          </tbody>
        </table>
      </div>
      <For each={props.traces}>
        {(trace, side) => (
          <section>
            <div class="heading">
              <h2>
                {side() ? (
                  <a class="link" href={href(`trace/${trace.traceId}`)}>
                    The other
                  </a>
                ) : (
                  "This trace"
                )}{" "}
                <span class="soft">
                  {duration(trace.durationNanos)} · {counted(spanCount(trace), "span")} ·{" "}
                  <Time millis={millisOf(trace, 0)} />
                </span>
              </h2>
              {side() > 0 && (
                <a class="link" href={hrefWith({ with: undefined })}>
                  Change
                </a>
              )}
            </div>
            <Waterfall
              view={createView(trace, 0, whole)}
              label={side() ? "Spans of the other trace" : "Spans of this trace"}
            />
          </section>
        )}
      </For>
    </div>
  );
}

export function Beside(props: { trace: Trace }): JSX.Element {
  const other = createLoad(() => param("with"), fetchTrace);
  return (
    <Show when={param("with")} fallback={<Choose trace={props.trace} />}>
      <Loaded load={other} doing="Fetching the other trace">
        {(other) => (
          <Show when={other()} keyed>
            {(other) => <Pair traces={[props.trace, other]} />}
          </Show>
        )}
      </Loaded>
    </Show>
  );
}
