// The view for operators: whether all is well, and the numbers behind that. Owns: its refresh, and its columns.

import type { JSX } from "@solidjs/web";
import { createMemo, For, Show } from "solid-js";
import { href } from "../address";
import { ApiError } from "../api/http";
import type { DiskReport, PartitionStatus, StatusOverview, TenantDeletions, TenantStatus } from "../api/types";
import { bytes, count, counted, duration, percent } from "../format";
import { createLoad, poll } from "../load";
import { Failed, Time, useTitle } from "../ui/parts";
import { Refused } from "../ui/Refused";
import { withCode } from "../ui/Suggestions";
import { Empty, Loaded, Partial } from "../ui/states";
import { gaps, overview, verdict } from "./overview";
import { type Column, Table } from "./Table";
import "./status.css";

const REFRESH_MILLIS = 5000;

const known = (value: number | null, shown: (value: number) => JSX.Element): JSX.Element =>
  value === null ? null : shown(value);
const moment = (millis: number): JSX.Element => <Time millis={millis} />;
const seconds = (value: number): string => duration(value * 1e9);

const PARTITIONS: Column<PartitionStatus>[] = [
  { name: "Partition", text: true, cell: (row) => row.partition },
  {
    name: "Owner",
    text: true,
    cell: (row) =>
      row.owner ?? (
        <span class="error">
          <Failed />
          none known
        </span>
      ),
  },
  { name: "Lag, in records", hint: "Records that no ingester has read", cell: (row) => known(row.lag, count) },
  { name: "Latest offset", hint: "The offset of the next record", cell: (row) => known(row.logEnd, count) },
  { name: "In blocks up to offset", hint: "Ingesters serve later records", cell: (row) => known(row.storedEnd, count) },
  { name: "Blocks", cell: (row) => known(row.blocks, count) },
  { name: "Size", cell: (row) => known(row.bytes, bytes) },
  { name: "Newest block", cell: (row) => known(row.newestBlockUnixMs, moment) },
];

const TENANTS: Column<TenantStatus>[] = [
  { name: "Tenant", text: true, cell: (row) => row.tenant },
  { name: "Spans received", cell: (row) => known(row.receivedSpans, count) },
  { name: "Bytes received", cell: (row) => known(row.receivedBytes, bytes) },
  { name: "Spans in blocks", cell: (row) => count(row.spans) },
  { name: "Blocks", cell: (row) => count(row.blocks) },
  { name: "Size", cell: (row) => bytes(row.bytes) },
  { name: "Oldest span", cell: (row) => known(row.oldestUnixMs, moment) },
];

const DELETIONS: Column<TenantDeletions>[] = [
  { name: "Tenant", text: true, cell: (row) => row.tenant },
  { name: "Spans deleted", cell: (row) => count(row.spans) },
  { name: "On arrival", hint: "Imported spans that were too old to fit", cell: (row) => count(row.importedSpans) },
  { name: "Newest deleted span", cell: (row) => moment(row.newestUnixMs) },
  { name: "Last deletion", cell: (row) => moment(row.atUnixMs) },
];

export default function Status(): JSX.Element {
  useTitle(() => "Status");
  const load = createLoad(
    () => true,
    (_, signal) => overview(signal),
  );
  const refusal = (): string | undefined => {
    const error = load.error();
    return error instanceof ApiError && error.status === 403 ? error.message : undefined;
  };
  poll(REFRESH_MILLIS, () => refusal() || load.reload());
  return (
    <div class="status">
      <Show when={!load.value()}>
        <h1>Status</h1>
      </Show>
      <Show
        when={refusal()}
        fallback={
          <Loaded load={load} doing="Asking all stages">
            {(overview) => <Report overview={overview()} />}
          </Loaded>
        }
      >
        <Empty title="This view is for operators">
          <p>The server says: {refusal()}</p>
          <a class="link" href={href("login")}>
            Sign in as an operator
          </a>
        </Empty>
      </Show>
    </div>
  );
}

function Report(props: { overview: StatusOverview }): JSX.Element {
  // A refresh must not close what the user has opened.
  const lacksOwner = createMemo(() => props.overview.partitions.some(({ owner }) => !owner));
  return (
    <>
      <div class="heading">
        <h1 class={{ error: verdict(props.overview).bad }} aria-live="polite">
          {verdict(props.overview).text}
        </h1>
        <p class="soft">
          Vivace {props.overview.version}, at <Time millis={props.overview.atUnixMs} />
        </p>
      </div>
      <For each={props.overview.problems} keyed={false}>
        {(problem) => (
          <p class="problem">
            <Failed />
            <b>{problem().name}</b> {withCode(problem().message)}
          </p>
        )}
      </For>
      <Partial message={gaps(props.overview).join(" ")} />
      <Refused senders={props.overview.refusedSenders.filter(({ harmless }) => !harmless)} />
      <Facts overview={props.overview} />
      <Table title="Tenants" rows={props.overview.tenants} columns={TENANTS} none="None has sent spans yet." />
      <Show when={props.overview.disk?.deleted.length}>
        <Table
          title="Deleted for the disk limit"
          rows={props.overview.disk?.deleted ?? []}
          columns={DELETIONS}
          none=""
        />
      </Show>
      <Refused senders={props.overview.refusedSenders.filter(({ harmless }) => harmless)} />
      <Counts overview={props.overview} />
      <details open={lacksOwner()}>
        <summary>Blocks, caches and partitions</summary>
        <Storage overview={props.overview} />
        <Table title="Partitions" rows={props.overview.partitions} columns={PARTITIONS} none="None is known yet." />
      </details>
      <p class="soft">
        What was received, refused, repaired, looked up and deleted counts from the start of each process.
      </p>
    </>
  );
}

function Facts(props: { overview: StatusOverview }): JSX.Element {
  return (
    <dl>
      <Show when={props.overview.disk}>{(disk) => <DiskFacts disk={disk()} />}</Show>
      <dt>Time until queryable</dt>
      <dd>
        <Show
          when={props.overview.queryableSeconds}
          fallback={
            <details class="soft">
              <summary>not measured</summary>
              {withCode(props.overview.proberAdvice ?? "")}
            </details>
          }
        >
          {(time) => (
            <>
              {seconds(time().p50)} at p50, {seconds(time().p99)} at p99
            </>
          )}
        </Show>
      </dd>
      <dt>Waiting for compaction</dt>
      <dd>
        <Show when={props.overview.backlog} fallback={<span class="soft">not known</span>}>
          {(backlog) => (
            <>
              {backlog().blocks
                ? `${counted(backlog().blocks, "block")}, the oldest for ${seconds(backlog().seconds)}`
                : "no blocks"}
            </>
          )}
        </Show>
      </dd>
      <dt>Stages of this process</dt>
      <dd>{props.overview.stages.join(", ")}</dd>
    </dl>
  );
}

function DiskFacts(props: { disk: DiskReport }): JSX.Element {
  const limit = (): string => (props.disk.limitBytes ? ` of ${bytes(props.disk.limitBytes)}` : ", without a limit");
  return (
    <>
      <dt>Data folder</dt>
      <dd>
        <p>
          {bytes(props.disk.usedBytes) + limit()}. The volume has {bytes(props.disk.availableBytes)} free.
        </p>
        <p>{props.disk.estimate}</p>
        <b>{props.disk.warning}</b>
      </dd>
    </>
  );
}

function Counts(props: { overview: StatusOverview }): JSX.Element {
  return (
    <div class="pairs">
      <Table
        title="Refused by Vivace"
        rows={props.overview.refusals}
        none="None was counted."
        columns={[
          { name: "What", text: true, cell: (row) => row.what },
          { name: "Reason", text: true, cell: (row) => row.reason },
          { name: "Count", cell: (row) => count(row.count) },
        ]}
      />
      <Table
        title="Repairs"
        rows={props.overview.repairs}
        none="No value was repaired or cut."
        columns={[
          { name: "Reason", text: true, cell: (row) => row.reason },
          { name: "Count", cell: (row) => count(row.count) },
        ]}
      />
    </div>
  );
}

function Storage(props: { overview: StatusOverview }): JSX.Element {
  const size = (most: number): string => bytes(most, 0);
  const largest = (): number => props.overview.blocks?.at(-2)?.bytesMax ?? 0;
  return (
    <div class="pairs">
      <Table
        title="Blocks by size"
        rows={props.overview.blocks}
        none="None was written yet."
        columns={[
          {
            name: "Each",
            text: true,
            cell: (row) => (row.bytesMax ? `up to ${size(row.bytesMax)}` : `over ${size(largest())}`),
          },
          { name: "Blocks", cell: (row) => count(row.blocks) },
          { name: "Spans", cell: (row) => count(row.spans) },
          { name: "Size", cell: (row) => bytes(row.bytes) },
        ]}
      />
      <Table
        title="Caches"
        rows={props.overview.caches}
        none="None was used yet."
        columns={[
          { name: "Cache", text: true, cell: (row) => row.name },
          { name: "Lookups", cell: (row) => count(row.hits + row.misses) },
          { name: "Hits", cell: (row) => (row.hits + row.misses ? percent(row.hits / (row.hits + row.misses)) : null) },
          { name: "Size", cell: (row) => known(row.bytes, bytes) },
        ]}
      />
    </div>
  );
}
