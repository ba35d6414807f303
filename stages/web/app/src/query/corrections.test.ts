// Wrong queries, where they are wrong, and what was meant.

import { expect, test } from "vitest";
import { correction, explain } from "./corrections";
import { SHOP } from "./testing";

test.each([
  ['{ service = "cart" }', '{ resource.service.name = "cart" }'],
  ["{ service.name == cart and status = 'Error' }", '{ resource.service.name = "cart" && status = error }'],
  ["{ http.status_code => 500", "{ span.http.response.status_code >= 500 }"],
  ["{ name = GET /product/{id} OR duraton > 5 sec }", '{ name = "GET /product/{id}" || duration > 5s }'],
  ['{ status = "error", duration > "1s" && }', "{ status = error && duration > 1s }"],
  ["{ kind = servr && other = 10.0.0.1 }", '{ kind = server && .other = "10.0.0.1" }'],
  ['{ name = "a" kind = client }}', '{ name = "a" && kind = client }'],
  ['{ name = "a }', '{ name = "a" }'],
  ['{ name =~ "\\d+" }', '{ name =~ "\\\\d+" }'],
  ["status = error | rate() by (service)", "{ status = error } | rate() by (resource.service.name)"],
  ["{ } | cuont() > 2", "{ } | count() > 2"],
])("%s is corrected", (query, meant) => {
  expect(correction(query, SHOP)).toMatchObject({ query: meant, doubt: undefined });
});

test.each([
  ['{ span.service.name = "cart" }', "resource.service.name"],
  ['{ .http.rout = "/" }', "span.http.route"],
  ['{ resource.service.name = "chekout" }', '"checkout"'],
  ["{ duration > 500 }", "500ms"],
])("%s is doubted", (query, label) => {
  expect(correction(query, SHOP)).toMatchObject({ label, doubt: expect.any(String) });
});

test.each(['{ .user.id = "1" }', "{ span.unlike.any = 1 }", '{ resource.service.name = "billing" }'])(
  "%s is left alone",
  (query) => expect(correction(query, SHOP)).toBeUndefined(),
);

test("a correction that only adds quotes says so", () => {
  expect(correction("{ resource.service.name = cart }", SHOP)?.label).toBe('"cart", in quotes');
});

test("the server counts characters and lines", () => {
  const query = '{\n name = "😀" && oops }';
  const { text, place } = explain(query, 'parse error at line 2, col 16: unknown name "oops"');
  expect([text, query.slice(place?.from, place?.to)]).toEqual(['Unknown name "oops"', "oops"]);
  expect(explain("{ name }", "invalid query: name is a string")).toEqual({ text: "name is a string" });
});
