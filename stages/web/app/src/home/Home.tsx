// What is going on: the services, their errors, and the slowest and the failed requests.

import { createMemo, createSignal, Index, type JSX, Show, untrack } from "solid-js";
import { href, last, MINUTE, type Range, range, refresh } from "../address";
import { durationOf, type Search, search, startOf } from "../api/search";
import { type Errors, errors, type Services, services } from "../api/summaries";
import { count, duration, ESTIMATED, percent, rate, shortName } from "../format";
import { createLoad, poll } from "../load";
import { quote, withCondition } from "../query/conditions";
import { slowerThan } from "../query/slow";
import { isFailing } from "../services/calls";
import { createNewest, Earlier } from "../ui/Earlier";
import { Service, Time, useTitle } from "../ui/parts";
import { Request, serviceOf } from "../ui/Request";
import { Empty, Extrapolated, Loaded, Partial } from "../ui/states";
import { stepOf, wholeSteps } from "./steps";
import { Welcome } from "./Welcome";
import "./home.css";

const ROWS = 10;
const ERROR_ROWS_MAX = 500;
/** Errors need full traces, so a refresh waits this many times as long as their last answer took. */
const ERRORS_PAUSE = 50;
const FAILED = "{ nestedSetParent < 0 && status = error }";
/** Errors that the request survived, and those whose root span is missing. */
const OTHER_ERRORS = `${FAILED} !>> { nestedSetParent >= 0 && status = error }`;

function Sparkline(props: { values: number[] }): JSX.Element {
  const points = (): string => {
    const [most, steps] = [Math.max(...props.values, 1), Math.max(props.values.length - 1, 1)];
    return props.values.map((value, at) => `${(at * 96) / steps},${15 - (value / most) * 14}`).join(" ");
  };
  return (
    <svg
      class="sparkline"
      viewBox="0 0 96 16"
      role="img"
      aria-label={`from ${props.values[0]} to ${props.values.at(-1)} requests`}
    >
      <polyline points={points()} />
    </svg>
  );
}

function ServiceTable(props: { answer: Services }): JSX.Element {
  return (
    <table aria-label="Services">
      <thead>
        <tr>
          <th class="name">Service</th>
          <th class="number">Requests</th>
          <th class="wide">
            <span class="unseen">Over time</span>
          </th>
          <th class="number">Errors</th>
          <th class="number wide" title={ESTIMATED}>
            ≈ p50
          </th>
          <th class="number" title={ESTIMATED}>
            ≈ p95
          </th>
        </tr>
      </thead>
      <tbody>
        <Index each={props.answer.services}>
          {(service) => {
            // Simpler to read than the query that finds only its requests.
            const query = (): string =>
              service().name ? `{ resource.service.name = ${quote(service().name)} }` : service().query;
            const quantile = (nanos: number | null): string =>
              service().requests && nanos !== null ? duration(nanos) : "";
            return (
              <tr>
                <td class="cut">
                  <a data-row href={href("search", { q: query() })}>
                    <Service name={service().name} />
                  </a>
                </td>
                <td class="number">{rate(service().requests / props.answer.seconds)}</td>
                <td class="wide">
                  <Sparkline values={service().series} />
                </td>
                <td class="number">
                  <Show when={service().errors} fallback={<span class="soft">0 %</span>}>
                    <a
                      classList={{ error: isFailing(service()) }}
                      href={href("search", { q: withCondition(query(), "status = error") })}
                      title="Show the failed ones"
                    >
                      {percent(service().errors / service().requests)}
                    </a>
                  </Show>
                </td>
                <td class="number wide">{quantile(service().p50)}</td>
                <td class="number">
                  <Show when={quantile(service().p95)}>
                    <a
                      href={href("search", { q: slowerThan(query(), service().p95), order: "slowest" })}
                      title="Show the slowest"
                    >
                      {quantile(service().p95)}
                    </a>
                  </Show>
                </td>
              </tr>
            );
          }}
        </Index>
      </tbody>
    </table>
  );
}

function ErrorRow(props: { group: Errors["groups"][number] }): JSX.Element {
  return (
    <>
      <tr>
        <td class="cut">
          <a data-row href={href("search", { q: props.group.query })}>
            <Service name={props.group.service} /> · <bdi>{shortName(props.group.operation)}</bdi>
          </a>
        </td>
        <td class="number">{count(props.group.count)}</td>
        <td class="number soft wide">
          <Time millis={Date.parse(props.group.first)} />
        </td>
        <td class="number soft wide">
          <Time millis={Date.parse(props.group.last)} />
        </td>
        <td class="number">
          <Show when={props.group.traceID}>
            <a class="link" href={href(`trace/${props.group.traceID}`, { match: props.group.spanID ?? undefined })}>
              Trace
            </a>
          </Show>
        </td>
      </tr>
      <tr>
        <td class="cut soft" colSpan={5} title={props.group.message}>
          <i class="dot" />
          <bdi>{props.group.message || "no message"}</bdi>
        </td>
      </tr>
    </>
  );
}

function ErrorGroups(): JSX.Element {
  const [limit, setLimit] = createSignal(ROWS);
  let due = 0;
  const question = createMemo(() => ({ range: range(), last: last(), limit: limit() }), undefined, {
    equals: (a, b) => a.last !== undefined && a.last === b.last && a.limit === b.limit && Date.now() < due,
  });
  const found = createLoad(question, ({ range, limit }, signal) => {
    const began = Date.now();
    return errors(range, { limit }, signal).finally(() => {
      due = Date.now() + Math.min(ERRORS_PAUSE * (Date.now() - began), 5 * MINUTE);
    });
  });
  return (
    <section>
      <div class="heading">
        <h2>Errors, by where they began</h2>
        <Show when={found.value()?.more && limit() === ROWS}>
          <button type="button" class="link" aria-label="More errors" onClick={() => setLimit(ERROR_ROWS_MAX)}>
            More
          </button>
        </Show>
      </div>
      <Loaded load={found} doing="Grouping errors">
        {(found) => (
          <>
            <Partial message={found().message} />
            <Show when={found().total} fallback={<p class="soft">None in this time.</p>}>
              <table aria-label="Errors by origin">
                <thead>
                  <tr>
                    <th class="name">Origin and message</th>
                    <th class="number">Stored spans</th>
                    <th class="number wide">First</th>
                    <th class="number wide">Last</th>
                    <th class="number">Example</th>
                  </tr>
                </thead>
                <tbody>
                  <Index each={found().groups}>{(group) => <ErrorRow group={group()} />}</Index>
                </tbody>
              </table>
            </Show>
          </>
        )}
      </Loaded>
    </section>
  );
}

function Requests(props: { title: string; q: string; order: Search["order"]; none: string }): JSX.Element {
  const found = createLoad(
    () => ({ q: props.q, order: props.order, range: range(), limit: ROWS }),
    (asked, signal) => search(asked, signal),
  );
  // Lists of errors need the room for their reasons.
  const hasService = (): boolean => props.order === "slowest";
  const more = () => (props.order === "slowest" ? { order: props.order } : { q: props.q });
  return (
    <section>
      <div class="heading">
        <h2>{props.title}</h2>
        <a class="link" href={href("search", more())} aria-label={`More: ${props.title}`}>
          More
        </a>
      </div>
      <Loaded load={found} doing="Searching">
        {(found) => (
          <Show when={found().traces.length} fallback={<p class="soft">{props.none}</p>}>
            <table aria-label={props.title}>
              <thead>
                <tr>
                  <th class="name">Request</th>
                  <Show when={hasService()}>
                    <th class="wide service">Service</th>
                  </Show>
                  <th class="number">Start</th>
                  <th class="number">Trace took</th>
                </tr>
              </thead>
              <tbody>
                <Index each={found().traces}>
                  {(trace) => (
                    <tr>
                      <td class="cut">
                        <Request trace={trace()} />
                      </td>
                      <Show when={hasService()}>
                        <td class="cut wide">
                          <Service name={serviceOf(trace())} />
                        </td>
                      </Show>
                      <td class="number soft">
                        <Time millis={startOf(trace())} />
                      </td>
                      <td class="number">{duration(durationOf(trace()))}</td>
                    </tr>
                  )}
                </Index>
              </tbody>
            </table>
          </Show>
        )}
      </Loaded>
    </section>
  );
}

async function loadServices(range: Range, signal: AbortSignal): Promise<Services> {
  if (!untrack(last)) return services(range, {}, signal);
  const answer = await services(range, { step: `${stepOf(range)}ms` }, signal);
  return { ...answer, services: answer.services.map((it) => ({ ...it, series: wholeSteps(it.series, range) })) };
}

export default function Home(): JSX.Element {
  useTitle(() => undefined);
  const summary = createLoad(range, loadServices);
  const isEmpty = (): boolean => summary.value()?.services.length === 0;
  const newest = createNewest(() => (isEmpty() ? "{ }" : undefined));
  // Rows do not move under the pointer or the focus.
  const isRead = (): boolean => document.querySelector(".home tbody:is(:hover, :focus-within)") !== null;
  poll(1000, () => last() && isEmpty() && refresh());
  poll(10_000, () => last() && !isRead() && refresh());
  const nothing = (): JSX.Element => (
    <Show when={newest.value()?.start || !last()} fallback={<Welcome />}>
      <Empty title="No spans in this time">
        <Earlier start={newest.value()?.start} />
      </Empty>
    </Show>
  );
  return (
    <>
      <h1 class="unseen">What is going on</h1>
      <Loaded load={summary} doing="Counting requests">
        {(answer) => (
          <>
            <Partial message={answer().message} />
            <Extrapolated when={answer().extrapolated} />
            <Show when={!isEmpty()} fallback={nothing()}>
              <div class="home">
                <div>
                  <section>
                    <div class="heading">
                      <h2>Services</h2>
                      <a class="link" href={href("services")}>
                        Map
                      </a>
                    </div>
                    <ServiceTable answer={answer()} />
                  </section>
                  <ErrorGroups />
                </div>
                <div>
                  <Requests title="Slowest traces" q="{ }" order="slowest" none="None in this time." />
                  <Requests title="Failed requests" q={FAILED} order="newest" none="No request failed in this time." />
                  <Requests
                    title="Recovered and other errors"
                    q={OTHER_ERRORS}
                    order="newest"
                    none="None in this time."
                  />
                </div>
              </div>
            </Show>
          </>
        )}
      </Loaded>
    </>
  );
}
