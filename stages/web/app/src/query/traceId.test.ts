// Trace ids in what people paste.

import { expect, test } from "vitest";
import { traceIdIn } from "./traceId";

const ID = "0bf92f3577b34da6a3ce929d0e0e4736";
const SPAN = "00f067aa0ba902b7";

test.each([
  ` ${ID.toUpperCase()}\n`,
  `"0x${ID}",`,
  ID.slice(1),
  "0bf92f35-77b3-4da6-a3ce-929d0e0e4736",
  Buffer.from(ID, "hex").toString("base64"),
  `12:00:01 ERROR payment failed trace_id=${ID} user=17`,
  `{"level":"error","traceId":"${ID}"}`,
  `12:00:01 ERROR [traceID: ${ID}] failed`,
  `Root=1-${ID.slice(0, 8)}-${ID.slice(8)};Sampled=1`,
  `http://localhost:3200/api/v2/traces/${ID}?start=1`,
  `http://localhost:3000/explore?panes=${encodeURIComponent(`{"a":{"queries":[{"query":"${ID}"}]}}`)}`,
])("%s is a trace", (text) => expect(traceIdIn(text)).toEqual({ traceId: ID }));

test.each([
  `traceparent: 00-${ID}-${SPAN}-01`,
  `${ID}:${SPAN.slice(2)}:0:1`,
  `${ID}-${SPAN}-1`,
  `trace_id=${ID} span_id=${SPAN}`,
  `http://localhost:3200/prefix/trace/${ID}?from=1&span=${SPAN}`,
  `http://localhost:16686/trace/${ID}?uiFind=${SPAN}`,
])("%s is a span", (text) => expect(traceIdIn(text)).toEqual({ traceId: ID, spanId: SPAN }));

test("ids of 64 bits get zeros", () => expect(traceIdIn(SPAN)?.traceId).toBe(SPAN.padStart(32, "0")));

test.each(["", "decade", "500", "1700000000000", "0".repeat(32), `${ID}0`, `{ trace:id = "${ID}" }`, `user.id=${ID}`])(
  "%s is no id",
  (text) => expect(traceIdIn(text)).toBeUndefined(),
);
