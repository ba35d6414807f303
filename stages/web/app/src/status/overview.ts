// The state of an installation: docs/reference/api/status.md. `null` means not known. Owns: the sentence that sums it up.

import { getJson } from "../api/http";
import { counted } from "../format";

interface Stored {
  blocks: number;
  bytes: number;
  spans: number;
}

export interface Partition {
  partition: number;
  owner: string | null;
  logEnd: number | null;
  storedEnd: number | null;
  lag: number | null;
  blocks: number | null;
  bytes: number | null;
  newestBlockUnixMs: number | null;
}

export interface Tenant extends Stored {
  tenant: string;
  oldestUnixMs: number | null;
  receivedSpans: number | null;
  receivedBytes: number | null;
}

export interface Disk {
  usedBytes: number;
  limitBytes: number | null;
  availableBytes: number;
  estimate: string | null;
  warning: string | null;
  /** The tenants that have lost traces to the limit, the most recent first. */
  deleted?: Deletion[];
}

export interface Deletion {
  tenant: string;
  spans: number;
  importedSpans: number;
  newestUnixMs: number;
  atUnixMs: number;
}

export interface Overview {
  version: string;
  atUnixMs: number;
  stages: string[];
  problems: { name: string; message: string }[];
  partitions: Partition[];
  queryableSeconds: { p50: number; p99: number } | null;
  blocks: (Stored & { bytesMax: number | null })[] | null;
  backlog: { blocks: number; seconds: number } | null;
  /** Only a single server has it. */
  disk?: Disk | null;
  refusals: { what: string; reason: string; count: number }[];
  repairs: { reason: string; count: number }[] | null;
  caches: { name: string; hits: number; misses: number; bytes: number | null }[];
  tenants: Tenant[] | null;
  missing: string[];
  proberAdvice: string | null;
}

export function overview(signal: AbortSignal): Promise<Overview> {
  return getJson("status/overview", {}, signal);
}

/** What is missing in the answer. Running no prober is a choice, so that is no gap. */
export function gaps({ missing, proberAdvice }: Overview): string[] {
  return missing.filter((sentence) => sentence !== proberAdvice);
}

/** Whether all is well. It says so only if nothing is missing. */
export function verdict(overview: Overview): { text: string; bad: boolean } {
  const { problems, partitions } = overview;
  const unowned = partitions.filter(({ owner }) => owner === null).length;
  if (problems.length > 0)
    return { text: `${counted(problems.length, "problem needs", "problems need")} attention`, bad: true };
  if (unowned > 0) return { text: `${counted(unowned, "partition has", "partitions have")} no known owner`, bad: true };
  if (overview.disk?.warning) return { text: "The disk needs attention", bad: false };
  return {
    text: gaps(overview).length > 0 ? "No problem is known, but some facts are missing" : "All is well",
    bad: false,
  };
}
