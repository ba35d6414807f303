// Words and the TraceQL that they mean.

import { expect, test } from "vitest";
import { SHOP } from "./testing";
import { isWords, understand } from "./words";

const service = (name: string): string => `resource.service.name = "${name}"`;
const text = (part: string): string => `(name =~ "(?is).*${part}.*" || statusMessage =~ "(?is).*${part}.*")`;
const CODE = "span.http.response.status_code";

test.each([
  ["Payment ERRORS", `${service("payment-service")} && status = error`],
  ["show me the failed requests in chekout", `${service("checkout")} && status = error`],
  ["recom", service("recommendation")],
  ["cart or checkout", `(${service("cart")} || ${service("checkout")})`],
  ["not cart, no errors", 'resource.service.name != "cart" && status != error'],
  ["> 500ms", "duration > 500ms"],
  ["slower than 1.5 seconds", "duration > 1.5s"],
  ["cart > 1s", `${service("cart")} && duration > 1s`],
  ["errors>1s", "status = error && duration > 1s"],
  ["Postgres", 'span.db.system.name = "postgresql"'],
  ["user u-17", 'span.user.id = "u-17"'],
  ["under 2 min", "duration < 2m"],
  ["between 1s and 2s", "duration >= 1s && duration <= 2s"],
  ["get /cart 500", `name = "GET /cart" && (${CODE} = 500 || ${CODE} = "500")`],
  ["http 5xx", `((${CODE} >= 500 && ${CODE} < 600) || ${CODE} =~ "5..")`],
  ["GET /cart/7?a=b", 'name =~ "GET.*" && (name =~ "(?is).*/cart/7.*" || span.url.path =~ "(?is).*/cart/7.*")'],
  ["placeorder", 'name = "shop.v1.CheckoutService/PlaceOrder"'],
  ["CardDeclined", 'event.exception.type = "shop.CardDeclined"'],
  ["user.id=17", '(span.user.id = 17 || span.user.id = "17")'],
  ["user_id:u-1", 'span.user.id = "u-1"'],
  ["u-17", '(span.user.id = "u-17" || statusMessage =~ "(?is).*u-17.*")'],
  ["service == Cart && kind=SERVER", `${service("cart")} && kind = server`],
  ["http.status_code>=400", `${CODE} >= 400`],
  ["route=/a* other='b c'", 'span.http.route =~ "/a.*" && .other = "b c"'],
  ["card declined", `${text("card")} && ${text("declined")}`],
  ['"cart is (slow)"', text("cart is \\\\(slow\\\\)")],
  ["no answer within 0.25s", text("no.*answer.*within.*0\\\\.25s")],
])("%s", (words, conditions) => {
  expect(isWords(words)).toBe(true);
  expect(understand(words, SHOP)).toEqual({ query: `{ ${conditions} }`, slowest: false });
});

test("slow is an order, and the last hours are a time range", () => {
  expect(understand("checkout slow", SHOP)).toEqual({ query: `{ ${service("checkout")} }`, slowest: true });
  expect(understand("slow in the last 2 hours", SHOP)).toEqual({ query: "{ }", slowest: true, last: "2h" });
});

test("an attempt at TraceQL is not words", () => {
  expect(["", "{ name", "name = 1 }", ".a || .b", "count() > 2"].filter(isWords)).toEqual([]);
  expect(isWords("GET /product/{id}")).toBe(true);
});
