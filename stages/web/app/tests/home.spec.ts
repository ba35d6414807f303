// The start, with and without spans.

import { execFileSync } from "node:child_process";
import type { Errors, Services } from "../src/api/summaries";
import { count, duration, percent, rate, shortName } from "../src/format";
import { answerOnce, expect, expectAccessible, test } from "./fixtures";

test("without spans it tells how to send one, and comes alive when that is done", async ({ page, start }) => {
  const server = await start();
  await page.goto(server.url);
  await expect(page.locator("pre").first()).toContainText(`ENDPOINT=http://localhost:${server.otlpPort}`);
  await expectAccessible(page);
  execFileSync("sh", ["-ec", String(await page.locator("pre").last().textContent())], { stdio: "pipe" });
  await expect(page.getByRole("table", { name: "Services" })).toContainText("terminal");
  await expect(page.getByText("No request failed in this time.")).toBeVisible();
  await page.getByRole("link", { name: "hello" }).click();
  await expect(page.locator(".facts")).toContainText("1.00 s · 1 span");
});

test("its numbers are those of the API, and two clicks lead to why a service is slow", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/?${demo.times}`);
  const { services, seconds } = await demo.server.api<Services>("metrics/services", {
    ...demo.range,
    extrapolate: "true",
  });
  const cells = services.flatMap(({ requests, errors, p50, p95 }) => [
    rate(requests / seconds),
    percent(errors / requests),
    duration(p50 ?? 0),
    duration(p95 ?? 0),
  ]);
  const table = page.getByRole("table", { name: "Services" });
  await expect(table.locator("td.number")).toHaveText(cells);
  await expect(page.getByRole("table", { name: "Failed requests" }).getByRole("img", { name: "failed" })).toHaveCount(
    10,
  );
  const colors = (): Promise<string[]> =>
    table.locator(".dot").evaluateAll((dots) => dots.map((dot) => getComputedStyle(dot).backgroundColor));
  await expect.poll(async () => new Set(await colors()).size).toBe(services.length);
  await expectAccessible(page);
  await table
    .getByRole("row", { name: /payment/ })
    .getByTitle("Show the slowest")
    .click();
  await page.locator(".results [data-row]").first().click();
  await expect(page.getByRole("complementary").locator("p.soft").first()).toContainText("payment");
});

test("errors are listed by origin, and lead to their spans and to an example", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/?${demo.times}`);
  const { groups } = await demo.server.api<Errors>("metrics/errors", { ...demo.range, limit: "10" });
  const rows = page.getByRole("table", { name: "Errors by origin" }).locator("tbody tr");
  await expect(rows).toContainText(
    groups.flatMap((group) => [`${shortName(group.operation)}${count(group.count)}`, group.message]),
  );
  await rows.first().getByRole("link", { name: "Trace", exact: true }).click();
  await expect(page.getByRole("complementary")).toContainText(String(groups[0]?.service));
  await page.goBack();
  await rows.first().locator("[data-row]").click();
  await expect(page.locator(".results [data-row]").first()).toBeVisible();
});

test("a partial answer and a server that is gone are told", async ({ page, start }) => {
  const server = await start();
  await page.route("**/assets/editor-*", (route) => route.abort());
  await answerOnce(page, "metrics/services", 200, '{"seconds":1,"services":[],"message":"1 block is damaged"}');
  await page.goto(`${server.url}/?from=1000&to=2000`);
  await expect(page.locator("[data-state=partial]")).toContainText("1 block is damaged");
  await expect(page.locator("[data-state=empty]")).toContainText("No spans in this time");
  await page.getByRole("textbox", { name: "Search" }).focus();
  await server.stop();
  await page.locator(".range").click();
  await page.getByRole("button", { name: "Last hour" }).click();
  await expect(page).toHaveURL(/\/\?last=1h$/);
  await expect(page.getByRole("alert")).toContainText("Check that Vivace runs");
});
