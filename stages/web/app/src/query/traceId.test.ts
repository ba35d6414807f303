// Trace ids in what people paste.

import { expect, test } from "vitest";
import { CASES } from "../../tests/cases";
import { traceIdIn, traceIdOf } from "./traceId";

const { traceId, spanId, traces, spans, guesses, several, none } = CASES.ids;

test.each(traces)("%s is a trace", (text) => expect(traceIdIn(text)).toEqual({ traceId }));

test.each(spans)("%s is a span", (text) => expect(traceIdIn(text)).toEqual({ traceId, spanId }));

test.each([...traces, ...spans, ...guesses])("%s is taken where an id is asked for", (text) =>
  expect(traceIdOf(text)).toBe(traceId),
);

test.each([...several, ...none])("%s is not one id", (text) => expect(traceIdOf(text)).toBeUndefined());

test("ids of 64 bits get zeros", () => expect(traceIdIn(spanId)?.traceId).toBe(spanId.padStart(32, "0")));

test.each([...guesses, "decade", "500", "1700000000000", "0".repeat(32), `{ trace:id = "${traceId}" }`])(
  "%s is something to search for",
  (text) => expect(traceIdIn(text)).toBeUndefined(),
);
