// The page of one service: what changed, its curves and durations, its requests by an attribute, errors and neighbours.

import { type JSX, Show } from "solid-js";
import { href, param, range } from "../address";
import { changes } from "../api/changes";
import { explainHref } from "../api/explain";
import { heatmap } from "../api/heatmap";
import type { Change, Overview, ServiceHealth, Timeline } from "../api/types";
import { Heatmap } from "../charts/Heatmap";
import { TimeChart } from "../charts/TimeChart";
import { gapsOf } from "../estimate";
import { duration, ESTIMATED, percent, rate } from "../format";
import { Changes } from "../health/Changes";
import { ErrorGroups } from "../health/ErrorGroups";
import { Figure } from "../health/HealthTable";
import { Meanwhile } from "../health/Meanwhile";
import { createPacedLoad, createPacedRefinedLoad } from "../health/paced";
import { Minute, Version } from "../health/parts";
import { deploysOf } from "../health/trouble";
import { quote } from "../query/conditions";
import { SERVICE } from "../query/known";
import { createNewest, Earlier } from "../ui/Earlier";
import { EstimateNote } from "../ui/EstimateNote";
import { LogsLink } from "../ui/LogsLink";
import { Service, useTitle } from "../ui/parts";
import { Empty, Extrapolated, Loaded, Partial } from "../ui/states";
import { ByAttribute } from "./ByAttribute";
import { Neighbours } from "./Neighbours";
import "./service.css";

function Curves(props: { service: ServiceHealth; timeline: Timeline }): JSX.Element {
  const shared = () => ({ timeline: props.timeline, marks: deploysOf(props.service), query: props.service.query });
  return (
    <div class="curves">
      <section>
        <h2>
          Requests <Figure numbers={props.service} of="rate" />
        </h2>
        <TimeChart
          {...shared()}
          label="Requests over time"
          format={rate}
          lines={[{ label: "Requests", values: props.service.curves.rate, color: "--soft" }]}
        />
      </section>
      <section>
        <h2>
          Errors <Figure numbers={props.service} of="errors" />
        </h2>
        <TimeChart
          {...shared()}
          label="Errors over time"
          format={percent}
          lines={[{ label: "Errors", values: props.service.curves.errorShare, color: "--error" }]}
        />
      </section>
      <section>
        <h2 title={ESTIMATED}>
          Latency <i class="stroke p95" /> p95 <Figure numbers={props.service} of="latency" /> <i class="stroke" /> p50{" "}
          <span class="amount">{props.service.requests ? duration(props.service.p50) : "–"}</span>
        </h2>
        <TimeChart
          {...shared()}
          label="Latency over time"
          format={duration}
          lines={[
            { label: "p95", values: props.service.curves.p95, color: "--accent" },
            { label: "p50", values: props.service.curves.p50, color: "--soft" },
          ]}
        />
      </section>
    </div>
  );
}

function Durations(props: { service: ServiceHealth }): JSX.Element {
  const load = createPacedRefinedLoad("counts", () => ({ service: props.service.name }), heatmap);
  return (
    <section>
      <div class="heading">
        <h2>Durations</h2>
        <EstimateNote load={load}>
          <p class="soft">Draw a box to ask what is different about those requests.</p>
        </EstimateNote>
      </div>
      <Loaded load={load} doing="Counting durations">
        {(answer) => (
          <>
            <Partial message={gapsOf(answer())} />
            <Heatmap heatmap={answer()} marks={deploysOf(props.service)} />
          </>
        )}
      </Loaded>
    </section>
  );
}

function Title(props: { service: ServiceHealth }): JSX.Element {
  return (
    <div class="heading">
      <div class="identity">
        <h1>
          <Service name={props.service.name} />
        </h1>
        <Version service={props.service} />
        <Show when={props.service.lastSeenMs}>
          {(seen) => (
            <span class="changed">
              last span <Minute millis={seen()} />
            </span>
          )}
        </Show>
      </div>
      <a class="link" href={explainHref({ q: props.service.query, baseline: "none" })}>
        Where its time goes
      </a>
      <a class="link" href={href("search", { q: props.service.query })}>
        Its traces
      </a>
      <LogsLink service={props.service.name} range={range()} />
    </div>
  );
}

function Report(props: {
  service: ServiceHealth;
  overview: Overview;
  halves: JSX.Element;
  isStale: boolean;
}): JSX.Element {
  const own = (): Change[] =>
    props.overview.changes.filter(({ service, affected }) => [service, ...affected].includes(props.service.name));
  return (
    <div class="overview service-page" classList={{ stale: props.isStale }}>
      <div>
        <Title service={props.service} />
        <Show when={own().length}>
          <Changes changes={own()} timeline={props.overview.timeline} />
        </Show>
        <Curves service={props.service} timeline={props.overview.timeline} />
      </div>
      <Show when={props.service.requests}>
        <Durations service={props.service} />
        <ByAttribute service={props.service} />
      </Show>
      {props.halves}
    </div>
  );
}

function Absent(props: { name: string }): JSX.Element {
  const newest = createNewest(() => `{ ${SERVICE} = ${quote(props.name)} }`);
  return (
    <Empty title={props.name ? `${props.name} has no spans in this time` : "The URL names no service"}>
      <Earlier start={newest.value()?.start} />
      <a class="link" href={href("")}>
        Show all services
      </a>
    </Empty>
  );
}

export default function ServicePage(): JSX.Element {
  // The view begins again for another name.
  const name = param("name") ?? "";
  useTitle(() => name);
  const overview = createPacedLoad("counts", () => ({ service: name }), changes);
  // These are made before the overview is there, so that their requests do not wait for it.
  const halves = (
    <div class="halves">
      <ErrorGroups service={name} overview={overview.value()} />
      <Neighbours service={name} overview={overview.value()} />
    </div>
  );
  return (
    <>
      <Show when={name && !overview.value()}>
        <div class="overview service-page">
          <div class="heading">
            <h1>
              <Service name={name} />
            </h1>
          </div>
        </div>
      </Show>
      <Loaded load={overview} doing="Counting requests">
        {(answer) => (
          <>
            <Partial message={answer().message} />
            <Extrapolated when={answer().extrapolated} />
            <Show when={answer().services.find((it) => it.name === name)} fallback={<Absent name={name} />}>
              {(service) => (
                <Report service={service()} overview={answer()} halves={halves} isStale={overview.isStale()} />
              )}
            </Show>
          </>
        )}
      </Loaded>
      <Meanwhile overview={overview}>{halves}</Meanwhile>
    </>
  );
}
