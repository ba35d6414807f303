// Finds a trace id in what somebody pasted: the id in any spelling, a header, a line of a log, or a URL.
// It is the counterpart of `pipeline/formats/input/src/id.rs`. Both are tested by its `cases.json`.

import { hexOfBase64 } from "../api/values";

export interface TraceId {
  /** 32 lower-case digits. */
  traceId: string;
  /** 16 lower-case digits. */
  spanId?: string;
}

const UUID = /\b([\da-f]{8})-([\da-f]{4})-([\da-f]{4})-([\da-f]{4})-([\da-f]{12})\b/gi;
/** Forms that have both ids: W3C's `traceparent`, Jaeger's header, B3. */
const HEADERS = [
  /\b[\da-f]{2}-([\da-f]{32})-([\da-f]{16})-[\da-f]{2}\b/i,
  /\b([\da-f]{15,32}):([\da-f]{1,16}):[\da-f]{1,16}:[\da-f]{1,2}\b/i,
  /^(?:b3:\s*)?([\da-f]{32}|[\da-f]{16})-([\da-f]{16})(?:-[01d](?:-[\da-f]{16})?)?$/i,
];
const X_RAY = /(?:^|Root=)1-([\da-f]{8})-([\da-f]{24})\b/i;
const LABELLED = /trace[_. -]?id\\?["']?\s*[=:]\s*\\?["']?([\w+/-]+=*)/gi;
const SPAN = /(?:span[_. -]?id\\?["']?\s*[=:]\s*\\?["']?|[?&](?:span|uiFind)=)(?:0x)?([\da-f]{1,16})\b/i;
const IN_URL = [/\/traces?\/([\da-f]{1,32})(?:$|[/?#])/i, /"query":\s*"([\da-f]{15,32})"/i];

function digitsOf(text: string, lengthMin: number): string | undefined {
  if (/^[\w+/-]{21}[AQgw]==$/.test(text)) return hexOfBase64(text.replaceAll("-", "+").replaceAll("_", "/"));
  const digits = /^(?:0x)?([\da-f]{1,32})$/i.exec(text)?.[1];
  return digits && digits.length >= lengthMin ? digits : undefined;
}

function found(trace: string | undefined, span: string | undefined): TraceId | undefined {
  if (!trace || /^0+$/.test(trace)) return undefined;
  const traceId = trace.toLowerCase().padStart(32, "0");
  return span && /[^0]/.test(span) ? { traceId, spanId: span.toLowerCase().padStart(16, "0") } : { traceId };
}

/** Decodes the ASCII characters of a URL. Unlike `decodeURIComponent`, it accepts any string. */
function decoded(url: string): string {
  return url.replace(/%([0-7][\da-f])/gi, (_, code: string) => String.fromCharCode(Number.parseInt(code, 16)));
}

const bare = (pasted: string): string => pasted.trim().replace(/^["'`“‘<[]+|["'`”’>\],;.…]+$/g, "");

/** The one id that all candidates agree on; none if they differ. */
function only(ids: (string | undefined)[]): string | undefined {
  const distinct = new Set(ids.flatMap((id) => id?.toLowerCase().padStart(32, "0") ?? []));
  return distinct.size === 1 ? [...distinct][0] : undefined;
}

/** For an input that takes only ids. The id may be short, or be the only 32 digits of a string. */
export function traceIdOf(pasted: string): string | undefined {
  const anywhere =
    decoded(pasted)
      .replace(UUID, "$1$2$3$4$5")
      .match(/\b[\da-f]{32}\b/gi) ?? [];
  return traceIdIn(pasted)?.traceId ?? only([digitsOf(bare(pasted), 1)]) ?? only(anywhere);
}

/** For an input that also takes words and TraceQL. */
export function traceIdIn(pasted: string): TraceId | undefined {
  const trimmed = bare(pasted);
  // TraceQL may name an id, and stays a query. A line of JSON begins with a key.
  if (/^[({]/.test(trimmed) && !/^\{\s*"[^"]*"\s*:/.test(trimmed)) return undefined;
  const isUrl = /^(https?:\/\/|\/)\S+$/i.test(trimmed);
  const text = (isUrl ? decoded(trimmed) : trimmed).replace(UUID, "$1$2$3$4$5");
  for (const header of HEADERS) {
    const match = header.exec(text);
    if (match) return found(match[1], match[2]);
  }
  const inUrl = isUrl ? IN_URL.map((pattern) => pattern.exec(text)?.[1]).find(Boolean) : undefined;
  // Shorter digits may be a word or a number. Ids of 64 bits have 16, or fewer without their leading zeros.
  const alone = digitsOf(text, /^0x|\d[a-f]|[a-f]\d/i.test(text) ? 13 : 16);
  const labelled = only([...text.matchAll(LABELLED)].map(([, id = ""]) => digitsOf(id, 1)));
  return found(alone ?? inUrl ?? labelled ?? X_RAY.exec(text)?.slice(1).join(""), SPAN.exec(text)?.[1]);
}
