// Everyday questions that tables answer, each asked from the start page without TraceQL.

import { readFileSync } from "node:fs";
import type { Locator, Page } from "@playwright/test";
import { test as base, expect, expectAccessible, settled } from "../fixtures";
import { Server } from "../server";
import { otlp, type Span, traceId } from "../spans";

const FORMULA = '=HYPERLINK("x")';
const INVOICES = "SELECT * FROM invoices";
const RATES = "SELECT * FROM rates";
const BILLING = '{ resource.service.name = "billing" && kind = server }';

/** Only the gateway knows the customer. */
function invoice(customer: string, millis: number, error?: string): Span[] {
  return [
    {
      id: 1,
      service: "gateway",
      name: "GET /invoice",
      from: 0,
      to: millis + 2,
      attributes: { "customer.id": customer },
    },
    { id: 2, parent: 1, kind: 2, service: "billing", name: "Invoice", from: 1, to: millis + 1, error },
  ];
}

function statement(id: number, text: string, millis: number): Span {
  const attributes = { "db.system": "postgresql", "db.query.text": text };
  return { id, parent: 2, kind: 3, service: "billing", name: "SELECT", from: 1, to: millis + 1, attributes };
}

function chat(model: string, tokens: number, cost: number): Span[] {
  const attributes = { "gen_ai.request.model": model, "gen_ai.usage.input_tokens": tokens, "gen_ai.usage.cost": cost };
  return [
    { id: 1, service: "assistant", name: "POST /chat", from: 0, to: 3000 },
    { id: 2, parent: 1, kind: 3, service: "assistant", name: "chat", from: 5, to: 2990, attributes },
  ];
}

function send(server: Server, traces: Span[][], firstId = 0): Promise<void> {
  const requests = traces.map((spans, index) =>
    otlp(traceId(0x1000000 + firstId + index), spans, Date.now() - 240_000 + (index % 200) * 1000),
  );
  return server.send({
    resourceSpans: requests.flatMap((request) => (request as { resourceSpans: [] }).resourceSpans),
  });
}

/** Of 100 invoices, 10 are slow and one fails. The slow ones are the oldest, so no list of the newest has them. */
const test = base.extend<object, { office: Server }>({
  office: [
    // biome-ignore lint/correctness/noEmptyPattern: Playwright reads what a fixture needs from this pattern
    async ({}, use) => {
      const server = await Server.start();
      await send(server, [
        ...Array(10).fill([...invoice("initech", 700), statement(3, INVOICES, 600)]),
        ...Array(89).fill([...invoice("acme", 100), statement(3, RATES, 2)]),
        invoice(FORMULA, 50, "no such customer"),
        ...Array(2).fill(chat("large", 1000, 3)),
        ...Array(3).fill(chat("small", 500, 1)),
      ]);
      await use(server);
      await server.stop();
    },
    { scope: "worker", timeout: 90_000 },
  ],
});

const table = (page: Page, name: string): Locator => page.getByRole("table", { name });
const names = (page: Page, name: string): Locator => table(page, name).locator("[data-row]");
const firstCells = (page: Page, name: string): Locator => table(page, name).locator("tbody tr").first().locator("td");
const link = (page: Page, name: string): Locator => page.getByRole("link", { name, exact: true });

async function sort(page: Page, name: string, column: string): Promise<void> {
  await table(page, name).locator("thead").getByRole("button", { name: column }).click();
}

async function pick(page: Page, button: string, typed: string, attribute: string): Promise<void> {
  await page.getByRole("button", { name: button, exact: true }).click();
  await page.getByLabel("Find an attribute").fill(typed);
  await expect(page.locator(":popover-open a").first()).toHaveText(attribute);
  await page.keyboard.press("Enter");
}

async function ask(page: Page, words: string): Promise<void> {
  await page.getByRole("textbox", { name: "Search" }).click();
  await expect(page.locator(".cm-content")).toBeFocused();
  await page.keyboard.insertText(words);
  await page.keyboard.press("Enter");
}

/** The lines of the file that a button downloads. */
async function download(button: Locator): Promise<string[]> {
  const file = button.page().waitForEvent("download");
  await button.click();
  return readFileSync(await (await file).path(), "utf8")
    .trim()
    .split("\r\n");
}

async function openService(page: Page, server: Server, name: string): Promise<void> {
  await page.goto(server.url);
  await table(page, "Services").getByRole("link", { name }).click();
}

test("job: the slowest endpoint, and why", async ({ page, office }) => {
  await page.goto(office.url);
  await expect(names(page, "Kinds of requests")).toHaveText([/GET \/invoice/, /POST \/chat/]);
  await page.getByRole("button", { name: "Explain all" }).click();
  await sort(page, "Kinds of requests", "p95");
  await expect(firstCells(page, "Kinds of requests")).toHaveText([/POST \/chat/, /s$/, "3.00 s", /assistant chat/]);
  await expectAccessible(page);
});

test("job: which customer is slow", async ({ page, context, office }) => {
  await page.goto(office.url);
  await ask(page, "billing p95 by customer.id");
  await expect(names(page, "Groups")).toHaveText(["initech", "acme", FORMULA]);

  const near700 = /^(69|70|71)\d ms$/;
  await expect(firstCells(page, "Groups")).toHaveText([
    "initech",
    "10",
    "0",
    "0 %",
    // The mean, p50, p90, p95, p99 and the maximum.
    ...Array.from({ length: 6 }, () => near700),
    "7.00 s",
    "Explain",
  ]);
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.getByRole("switch", { name: "TraceQL" }).check();
  await page.getByRole("button", { name: "Copy TraceQL" }).click();
  const copied = await page.evaluate(() => navigator.clipboard.readText());
  expect(copied).toMatch(/quantile_over_time.* by\(root\..*customer\.id\)/);
  await expect(table(page, "Groups").locator(".dot[style*=service]")).toHaveCount(3);
  await expectAccessible(page);

  await names(page, "Groups").first().click();
  await expect(page.getByRole("heading", { name: "10 traces" })).toBeVisible();
});

test("job: a backend's ten slowest customers of 100,000, as CSV, in four steps", async ({ page, start }) => {
  test.slow();
  const server = await start();
  const batch = 10_000;
  for (let first = 0; first < 100_000; first += batch) {
    const millisOf = (index: number): number => (index === 7 ? 1000 + first / 100 : 10 + (index % 90));
    const traces = Array.from({ length: batch }, (_, index) => invoice(`c${first + index}`, millisOf(index)));
    await send(server, traces, first);
  }

  await openService(page, server, "billing");
  await pick(page, "Any attribute", "customer", "customer.id");
  await sort(page, "Groups", "p95");
  await expect(names(page, "Groups").first()).toHaveText("c90007", { timeout: 90_000 });
  await expect(page.getByRole("heading", { name: "10 of 100,000 groups" })).toBeVisible();
  const [headings, ...rows] = await download(page.getByRole("button", { name: "CSV", exact: true }));

  expect(headings).toMatch(/customer\.id,count,.*p95_ms,p99_ms,max_ms,total_ms$/);
  expect(rows.map((row) => row.split(",")[0])).toEqual([9, 8, 7, 6, 5, 4, 3, 2, 1, 0].map((n) => `c${n * batch + 7}`));
});

test("job: a release beside the last", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/?last=1h`);
  await table(page, "Services").getByRole("link", { name: "checkout" }).click();
  await link(page, "Version").click();

  const row = (name: string): Locator => table(page, "Requests by version").getByRole("row", { name });
  await expect(row("2.32.0").locator(".changed").last()).toHaveText(/times the others’ p95/);
  await expect(row("2.31.4")).toBeVisible();
  await expect(row("2.31.4").locator(".changed, .failing")).toHaveCount(0);
  await expectAccessible(page);
});

test("job: the costliest SQL", async ({ page, office }) => {
  await openService(page, office, "billing");
  await table(page, "Callees").getByRole("link", { name: "postgresql" }).click();
  await expect(names(page, "Statements")).toHaveText([INVOICES, RATES]);

  await sort(page, "Statements", "Calls");
  await expect(names(page, "Statements")).toHaveText([RATES, INVOICES]);
  const [headings, first] = await download(page.getByTitle("Download the statements"));
  expect(headings).toBe("statement,count,errorRate,mean_ms,total_ms,share");
  expect(first).toContain(`${RATES},89,0,2,178,`);
});

test("job: an SLO", async ({ page, office }) => {
  await openService(page, office, "billing");
  await link(page, "Open in Explore").click();
  await page.getByRole("button", { name: "Set target" }).click();
  await page.getByLabel("Target duration").fill("300");
  await expectAccessible(page);
  await page.keyboard.press("Enter");

  await expect(table(page, "Groups").locator("[aria-sort]")).toHaveText("Within target");
  await expect(firstCells(page, "Groups").nth(-2)).toHaveText("89 %");
  await expect(page.getByRole("img", { name: "Within target over time" })).toBeVisible();

  await link(page, "Remove the target").click();
  await expect(table(page, "Groups").locator("[aria-sort]")).toHaveText("Count");
});

test("job: what each language model costs", async ({ page, office }) => {
  await page.goto(office.url);
  await link(page, "Explore").click();
  await pick(page, "Group by", "model", "Model");

  await expect(names(page, "Groups")).toHaveText(["large", "small"]);
  await expect(firstCells(page, "Groups")).toHaveText(["large", "2", "0", "2,000", "0", "2,000", "6", "0", "Explain"]);
  await expectAccessible(page);
});

test("job: a table of spans as CSV", async ({ page, office }) => {
  await openService(page, office, "billing");
  await link(page, "Traces").click();
  await link(page, "Spans").click();
  await pick(page, "Add column", "cust", "customer.id");
  await expect(table(page, "Spans")).toContainText("acme");
  await expect(table(page, "Spans")).not.toContainText("initech");

  await sort(page, "Spans", "Duration");
  await expect(firstCells(page, "Spans")).toHaveText([/\d/, "billing", "Invoice", "700 ms", "unset", "initech"]);
  await sort(page, "Spans", "customer.id");
  await expect(firstCells(page, "Spans").last()).toHaveText(FORMULA);
  await expectAccessible(page);

  const [, ...rows] = await download(page.getByRole("button", { name: "CSV of up to 10,000" }));
  expect(rows).toHaveLength(100);
  expect(rows[0]).toContain(`,billing,Invoice,50,error,"'=HYPERLINK(""x"")",`);
});

test("an attribute's menu adds a column, excludes, groups and filters", async ({ page, office }) => {
  const choose = async (value: string, action: string): Promise<void> => {
    await settled(page);
    await page
      .getByRole("button", { name: `Actions for customer.id = "${value}"` })
      .first()
      .click();
    await link(page, action).click();
    await expect(page.locator(":popover-open")).toHaveCount(0);
  };
  await page.goto(`${office.url}/search?q={ resource.service.name = "gateway" }`);

  await choose("acme", "Add column");
  await expect(firstCells(page, "Traces").last()).toHaveText(FORMULA);
  await choose("acme", "Exclude");
  await expect(names(page, "Traces")).toHaveCount(11);
  await choose("initech", "Group by");
  await expect(names(page, "Groups")).toHaveText(["initech", FORMULA]);
  await choose("initech", "Filter");
  await expect(names(page, "Groups")).toHaveText(["initech"]);

  await page.setViewportSize({ width: 360, height: 760 });
  await table(page, "Groups").getByRole("button", { name: "Actions" }).press("Enter");
  await expect(link(page, "Filter")).toBeFocused();
  await page.keyboard.press("ArrowDown");
  await expect(link(page, "Exclude")).toBeFocused();
  await expectAccessible(page);
  await page.keyboard.press("Escape");
  await expect(table(page, "Groups").getByRole("button", { name: "Actions" })).toBeFocused();
});

test("groups of all spans say so, and lead to the requests", async ({ page, office }) => {
  await page.goto(`${office.url}/search?q={ resource.service.name = "billing" }&view=groups&by=service`);
  await expect(firstCells(page, "Groups").nth(1)).toHaveText("199");
  await link(page, "Count only requests").click();
  await expect(firstCells(page, "Groups").nth(1)).toHaveText("100");
});

test("a scope behind the gateway has the durations of its own requests", async ({ page, office }) => {
  await page.goto(`${office.url}/search?scope=service.name=billing`);
  await expect(page.getByRole("img", { name: /^Heatmap/ })).toBeVisible();
});

test("select() gives columns, and a metrics query has the values of the whole range", async ({ page, office }) => {
  await page.goto(`${office.url}/search?q=${encodeURIComponent(`${BILLING} | select(kind, statusMessage)`)}`);
  await expect(firstCells(page, "Traces").last()).toHaveText("no such customer");

  await page.goto(
    `${office.url}/search?q=${encodeURIComponent(`${BILLING} | quantile_over_time(duration, 0.95) by (name)`)}`,
  );
  await expect(firstCells(page, "Series")).toHaveText(["Invoice, p95", "100", /^(69|70|71)\d ms$/, /ms$/]);
  await expectAccessible(page);
});

test("a table that lacks rows is sorted by the server", async ({ page, start }) => {
  const server = await start();
  const call = (name: string, to: number): Span[] => [
    { id: 1, service: "api", name: "GET /", from: 0, to, attributes: { plan: name } },
  ];
  const frequent = Array.from({ length: 240 }, (_, index) => call(`plan ${index % 120}`, 10));
  await send(server, [...frequent, call("rare", 900)]);

  await page.goto(`${server.url}/service?name=api&by=plan`);
  await sort(page, "Requests by plan", "p95");
  await expect(names(page, "Groups").first()).toHaveText("rare");
});
