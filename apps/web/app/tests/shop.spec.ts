// Traces of real auto-instrumentation: integration-tests/frameworks/shop.

import { readFileSync } from "node:fs";
import { expect, expectAccessible, test } from "./fixtures";

const RECORDED = new URL("../../../../integration-tests/frameworks/shop/recorded/otlp.json", import.meta.url);

test("lists and traces name a loop, an exception, retries and a queue", async ({ page, start }) => {
  const server = await start([], { COMPACTOR_RETENTION: "0s" });
  await server.send(JSON.parse(readFileSync(RECORDED, "utf8")));
  const first = await server.api<{ startUnixNano: string }>("traces/1/outline", { summary: "true" });
  const from = Math.floor(Number(first.startUnixNano) / 1e6) - 1000;
  await page.goto(`${server.url}/?from=${from}&to=${from + 600_000}`);
  const list = (name: string) => page.getByRole("table", { name }).locator("[data-row]");
  await expect(list("Errors by origin")).toHaveText([/payments.*KeyError: 'no exchange rate for XPF'/]);
  await page.getByRole("button", { name: "after which the request succeeded" }).click();
  await expect(list("Healed errors")).toHaveText([/payments.*HTTP 503/]);
  await page.getByRole("button", { name: "Explain all" }).click();
  await expect(
    page.getByRole("table", { name: "Kinds of requests" }).getByRole("row", { name: "GET /orders" }),
  ).toContainText("orders SELECT product FROM items");
  await page.getByRole("link", { name: "Slowest traces" }).click();
  await expect(page.locator(".results [data-row]").first()).toHaveText(/took [\d.]+ ms/);
  await page.goto(`${server.url}/services?from=${from}&to=${from + 600_000}`);
  const label = (edge: string) => page.locator(".edge", { hasText: edge }).locator(".at-rest");
  await expect(page.locator(".node .name", { hasText: "receipts" })).toBeVisible();
  await expect(page.locator(".edge", { hasText: /orders sends to .*receipts/ })).toHaveCount(1);
  await expect(page.locator(".edge", { hasText: /receipts.* delivers to mailer/ })).toHaveCount(1);
  await expect(label("orders calls payments")).toHaveText(/[\d.]+ per request/);
  const openings = [/SELECT product FROM items.*25 times/, /KeyError/, /charge.*\d+ attempts/, /queue receipts/];
  for (const [at, row] of openings.entries()) {
    await page.goto(`${server.url}/trace/${at + 1}`);
    await expect(page.locator("[aria-selected=true]")).toHaveText(row);
  }
  await expect(page.locator(".story")).toHaveText(/Answered in [\d.]+ ms; [\d.]+ s in the queue receipts/);
  await expectAccessible(page);
});
