// Numbers and names as the page writes them.

import { expect, test } from "vitest";
import { brief, bytes, duration, lasting, percent, rate, shortName } from "./format";

test("three digits and one unit, also where rounding reaches the next", () => {
  const durations = [0, 999, 999.6, 1_290_000_000, 412e6, 99_960_000, 999_600_000, 90e9, 5400e9];
  expect(durations.map(duration).join(", ")).toBe(
    "0 ns, 999 ns, 1.00 µs, 1.29 s, 412 ms, 100 ms, 1.00 s, 1.50 min, 1.50 h",
  );
  expect([9999, 12_345, 999_600].map(brief)).toEqual(["9,999", "12.3 k", "1.00 M"]);
  expect([0, 1536, 2 ** 30].map(bytes)).toEqual(["0 B", "1.50 KiB", "1.00 GiB"]);
  expect([60, 15, 180, 1440, 10_080].map((minutes) => lasting(minutes * 60_000)).join()).toBe(
    "hour,15 minutes,3 hours,24 hours,7 days",
  );
});

test("something is never written as nothing", () => {
  expect([0, 1e-6, 0.028, 1].map(percent)).toEqual(["0 %", "< 0.1 %", "2.8 %", "100 %"]);
  expect([0, 1 / 900, 15.72].map(rate)).toEqual(["0 /s", "4.00 /h", "15.7 /s"]);
});

test("only the package of a call is left out of a name", () => {
  expect(shortName("shop.cart.v1.CartService/GetCart")).toBe("CartService/GetCart");
  for (const name of ["INSERT shop.orders", "api.example.com/users", "GET /a.b/c"]) expect(shortName(name)).toBe(name);
});
