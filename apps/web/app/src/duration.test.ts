// Durations as people type them.

import { expect, test } from "vitest";
import { CASES } from "../tests/cases";
import { readDuration } from "./duration";

test.each(Object.entries(CASES.durations).flatMap(([nanos, texts]) => texts.map((text) => [text, nanos] as const)))(
  "%s is %s",
  (text, nanos) => {
    expect(readDuration(text)).toBe(nanos === "refused" ? undefined : Number(nanos));
  },
);
