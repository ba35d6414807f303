// One span with all that was sent, and the groups in which its attributes are shown.

import { getJson } from "../api/http";
import type { KeyValue } from "../api/values";
import { idOf, KINDS, type Outline } from "./outline";

export interface SpanEvent {
  timeUnixNano?: string;
  name?: string;
  attributes?: KeyValue[];
}

interface Span {
  kind?: string;
  status?: { message?: string };
  attributes?: KeyValue[];
  events?: SpanEvent[];
  /** Ids are in base64. */
  links?: { traceId?: string; spanId?: string; attributes?: KeyValue[] }[];
}

interface Scope {
  name?: string;
  version?: string;
  attributes?: KeyValue[];
}

interface Answer {
  trace: {
    resourceSpans: { resource?: { attributes?: KeyValue[] }; scopeSpans: { scope?: Scope; spans: Span[] }[] }[];
  };
}

export interface Details extends Span {
  /** Its row in the outline. */
  row: number;
  resource: KeyValue[] | undefined;
  scope: Scope | undefined;
}

export async function fetchSpan(outline: Outline, row: number, signal: AbortSignal): Promise<Details> {
  const { trace } = await getJson<Answer>(`traces/${outline.traceId}/spans/${idOf(outline, row)}`, {}, signal);
  const all = trace.resourceSpans.flatMap(({ resource, scopeSpans }) =>
    scopeSpans.flatMap(({ scope, spans }) =>
      spans.map((span) => ({ ...span, row, scope, resource: resource?.attributes })),
    ),
  );
  // A client and its server may have the same id.
  return all.find((span) => span.kind === `SPAN_KIND_${KINDS[outline.kind[row]!]?.toUpperCase()}`) ?? all[0]!;
}

const GROUPS: [string, RegExp][] = [
  ["Database", /^db\./],
  ["LLM", /^(gen_ai|llm)\./],
  ["HTTP", /^(http|url|user_agent)\./],
  ["Messaging", /^messaging\./],
  ["RPC", /^rpc\./],
  ["Network", /^(network|net|server|client|peer)\./],
  ["Other", /^/],
];
/** What says most about a call comes first. */
const FIRST = /^(db\.(query\.text|statement)|url\.full|http\.url)$/;

export function grouped(attributes: KeyValue[] = []): { title: string; attributes: KeyValue[] }[] {
  const sorted = attributes.toSorted((a, b) => Number(FIRST.test(b.key)) - Number(FIRST.test(a.key)));
  const titleOf = ({ key }: KeyValue): string => GROUPS.find(([, pattern]) => pattern.test(key))![0];
  const groups = GROUPS.map(([title]) => ({
    title,
    attributes: sorted.filter((attribute) => titleOf(attribute) === title),
  }));
  return groups.filter((group) => group.attributes.length > 0);
}

/** Nanoseconds from the start of the trace to an event. */
export function offsetOf(outline: Outline, event: SpanEvent): number {
  return Number(BigInt(event.timeUnixNano ?? 0) - BigInt(outline.startUnixNano));
}
