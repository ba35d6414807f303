// The server's sentences as the page writes them.

import { expect, test } from "vitest";
import type { SentencePart } from "./api/types";
import { time } from "./format";
import { sentence } from "./sentence";

const joined = (parts: SentencePart[]): string => parts.map((part) => part.text).join("");

test("a time is written in the page's way, and words that only look like one stay", () => {
  const timeMs = Date.UTC(2020, 0, 5, 8, 1);
  const parts: SentencePart[] = [
    { kind: "text", text: "job 08:01:00 UTC has sent no spans since " },
    { kind: "time", text: "08:01:00 UTC", timeMs },
  ];
  expect(sentence(joined(parts), parts)).toBe(`job 08:01:00 UTC has sent no spans since ${time(timeMs)}`);
});

test("operations lose their package, and error messages do not", () => {
  const parts: SentencePart[] = [
    { kind: "subject", text: "cart shop.v1.Cart/Get" },
    { kind: "text", text: " calls " },
    { kind: "operation", text: "POST /shop.v1.Stock/Count" },
    { kind: "text", text: ", which fails with unknown method shop.v2.Stock/Count" },
  ];
  expect(sentence(joined(parts), parts)).toBe(
    "cart Cart/Get calls POST Stock/Count, which fails with unknown method shop.v2.Stock/Count",
  );
});

test("a sentence without parts is shown as it is", () => {
  const text = "shop.v1.Cart/Get has sent no spans since 08:01:00 UTC";
  expect(sentence(text, undefined)).toBe(text);
  expect(sentence(text, [])).toBe(text);
});
