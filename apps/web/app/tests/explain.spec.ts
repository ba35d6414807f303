// Explanations and the ways to them. In production, version 2 runs a query in a loop; staging stays as it was.

import type { Page } from "@playwright/test";
import type { Explanation } from "../src/api/types";
import { drag, expect, expectAccessible, holdBack, reloadWithAnswer, test } from "./fixtures";
import { Server, until } from "./server";
import { keyValues, otlp, type Span, traceId } from "./spans";

const STATEMENT = "SELECT a FROM items WHERE a<b>c";
const HALF = 300_000;
const DEPLOY = Math.floor(Date.now() / HALF - 2) * HALF;
const WHOLE = `from=${DEPLOY - HALF}&to=${DEPLOY + HALF}`;
const AFTER = `from=${DEPLOY}&to=${DEPLOY + HALF}&q={ resource.service.name = "orders" }`;

let server: Server;

/** One request every 1.5 seconds, to production and staging in turn. */
function request(at: number): object[] {
  const [start, isProduction] = [DEPLOY - HALF + at * 1500, at % 2 === 0];
  const queries = isProduction && start >= DEPLOY ? 10 : 0;
  const query = (_: unknown, n: number): Span => ({
    id: n + 2,
    parent: 1,
    service: "orders",
    name: "SELECT",
    kind: 3,
    from: n * 10,
    to: n * 10 + 10,
    attributes: { "db.system": "sqlite", "db.statement": STATEMENT },
  });
  const root = { id: 1, service: "orders", name: "GET /orders", from: 0, to: queries * 10 + 18 + (at % 5) };
  const resource = {
    "service.version": queries ? "2" : "1",
    ...(isProduction ? { "deployment.environment.name": "production" } : { "deployment.environment": "staging" }),
  };
  const attributes = keyValues({ "service.name": "orders", ...resource });
  const sent = otlp(traceId(0x1000 + at), [root, ...Array.from({ length: queries }, query)], start);
  return (sent as { resourceSpans: object[] }).resourceSpans.map((it) => ({ ...it, resource: { attributes } }));
}

const follow = (page: Page, name: string): Promise<void> => page.getByRole("link", { name, exact: true }).click();
const firstFinding = (page: Page) => page.getByRole("list", { name: "Findings", exact: true }).locator("li").first();

test.beforeAll(async () => {
  server = await Server.start([], { QUERY_FRONTEND_LOGS_URL: "http://localhost/logs?app={service}&trace={traceId}" });
  await server.send({ resourceSpans: Array.from({ length: 400 }, (_, at) => request(at)).flat() });
  await until(async () => (await server.api<{ spans: number }>("search/facets", { since: "1h" })).spans === 1400);
});

test.afterAll(() => server.stop());

test("a finding has its statement, who, its rows in the mean request, and two traces", async ({ page }) => {
  await page.goto(`${server.url}/explain?${AFTER}&environment=production`);
  await expect(page.locator("h1")).toContainText("100 ms longer");
  await expect(firstFinding(page).locator("pre")).toHaveText(STATEMENT);
  await expect(firstFinding(page)).toContainText("service.version = 2");
  await expect(page.locator(".mean .worse .number")).toHaveText(["0 → 10", "none", "100 ms", "+100 ms"]);
  await expect(page.locator(".mean tfoot .number")).toHaveText(["20.0 ms", "120 ms", "+100 ms"]);
  await expectAccessible(page);
  await page.getByRole("button", { name: "Calls of GET /orders" }).click();
  await expect(page.locator(".mean tbody .number")).toHaveText(["1", "20.0 ms", "120 ms", "+100 ms"]);
  await follow(page, "Attributes");
  await page.getByRole("link", { name: "resource.service.version 2" }).click();
  await expect(page.locator(".results [data-row]")).toHaveCount(50);
  await page.goBack();
  await follow(page, "Findings");
  await follow(page, "Two traces side by side");
  await expect(page.getByRole("treegrid")).toContainText(["10 times", "GET /orders"]);
  await follow(page, "Change");
  await expect(page.locator(".choose tbody tr").first()).toHaveText(/A usual one.*2\d\.0 ms/);
  await follow(page, "Waterfall");
  await expect(page.getByRole("link", { name: "Logs" })).toHaveAttribute("href", /\?app=orders&trace=a{28}1\w{3}$/);
});

test("the link to a culprit includes the time of the baseline", async ({ page }) => {
  await page.goto(`${server.url}/explain?${AFTER}&environment=production`);
  await expect(page.locator(".look-at a").first()).toHaveAttribute("href", new RegExp(`from=${DEPLOY - HALF}`));
});

test("the mean request shows no difference that may be chance", async ({ page }) => {
  await page.route("**/api/explain?*", async (route) => {
    const answer: Explanation = await (await route.fetch()).json();
    for (const node of answer.tree) Object.assign(node.window, { ms: node.window.ms + 14 });
    await route.fulfill({ json: answer });
  });
  await page.goto(`${server.url}/explain?${AFTER}&environment=staging`);

  await expect(page.locator(".mean tbody .number")).toHaveText(["1", "20.0 ms", "34.0 ms", "–"]);
  await expect(page.locator(".mean tfoot .number").last()).toHaveText("–");
});

test("the word slow makes the server compare slow requests with the usual ones", async ({ page }) => {
  await page.goto(`${server.url}/explain?${WHOLE}&q=slow`);
  await expect(page.getByRole("link", { name: "Slow vs usual" })).toHaveAttribute("aria-current", "true");
});

test("the copied text links to fixed times, also from a range that moves", async ({ page, context }) => {
  await context.grantPermissions(["clipboard-read", "clipboard-write"]);
  await page.goto(`${server.url}/explain?last=1h&baseline=none`);
  await page.getByRole("button", { name: "Copy as text" }).click();
  await expect
    .poll(() => page.evaluate(() => navigator.clipboard.readText()))
    .toMatch(/explain\?baseline=none&from=\d+&to=\d+$/);
});

test("each baseline gives its own answer", async ({ page }) => {
  await page.goto(`${server.url}/explain?${AFTER}`);
  for (const [baseline, requests] of Object.entries({
    "Version 1": ["300", "100"],
    Yesterday: ["0", "200"],
    // Half of the requests are slow, so the quickest of them are the median, which is usual.
    "Slow vs usual": ["120", "80"],
    "Failed vs OK": ["200", "0"],
    "Where time goes": ["200"],
    Before: ["200", "200"],
  })) {
    await follow(page, baseline);
    await expect(page.locator(".sides a")).toHaveText(requests);
  }
});

test("a drag over a chart and a box in the heatmap lead to the cause", async ({ page }) => {
  await page.goto(`${server.url}/search?${WHOLE}`);
  await drag(page, page.locator(".histogram .u-over"), [0.1, 0.5], [0.3, 0.5]);
  await expectAccessible(page);
  await page.keyboard.press("Escape");
  await expect(page.locator(".offer")).toBeHidden();
  await drag(page, page.locator(".histogram .u-over"), [0.55, 0.5], [0.95, 0.5]);
  await page.keyboard.press("Enter");
  await expect(firstFinding(page)).toContainText(STATEMENT);
  await page.goBack();
  await drag(page, page.locator(".heatmap .u-over"), [0.4, 0.5], [1.02, -0.05]);
  await follow(page, "Explain these 100");
  await expect(page.locator(".sides a")).toHaveText(["300", "100"]);
  await expect(firstFinding(page)).toContainText(STATEMENT);
});

test("a drag asks about the spans of the whole query", async ({ page }) => {
  const query = '({ name = "SELECT" } < { }) || { name = "absent" }';
  await page.goto(`${server.url}/search?${WHOLE}&q=${encodeURIComponent(query)}`);
  await drag(page, page.locator(".histogram .u-over"), [0.55, 0.5], [0.95, 0.5]);
  await page.keyboard.press("Enter");

  // Of over 200 requests in the baseline, only about ten came after the deploy and have a statement.
  await expect(page.locator(".sides a").last()).toHaveAttribute("title", /SELECT.*absent/);
  await expect(page.locator(".sides a").first()).toHaveText(/^1?\d$/);
});

test("after a drag over a chart of errors, the filters have the query that is answered", async ({ page }) => {
  const chart = encodeURIComponent('{ resource.service.name = "orders" && status = error } | rate()');
  await page.goto(
    `${server.url}/explain?from=${DEPLOY}&to=${DEPLOY + HALF}&q=${chart}&anyOutcome=true&baseline=before`,
  );

  await expect(page.locator(".sides a")).toHaveText(["200", "200"]);
  await expect.poll(() => new URL(page.url()).searchParams.get("q")).toBe('{ resource.service.name = "orders" }');

  await follow(page, "Where time goes");
  await expect(page.locator(".sides a")).toHaveText(["200"]);
});

test("the environment holds in all views, and can be changed after any link", async ({ page }) => {
  await page.goto(`${server.url}/explain?${AFTER}&environment=production`);
  await page.locator(".sides a").last().click();
  await expect(page.locator(".histogram h2")).toHaveText("1,100 matching spans");
  await page.getByRole("button", { name: "Scope:" }).click();
  await page.getByLabel("Environment", { exact: true }).selectOption("staging");
  await page.keyboard.press("Escape");
  await expect(page.locator(".histogram h2")).toHaveText("100 matching spans");
  await expect(page.locator(".results")).not.toContainText("120 ms");
  await follow(page, "Explain");
  await follow(page, "Attributes");
  await expect(page.locator("main")).toContainText("No failure in 100 spans");
  await follow(page, "Findings");
  await expect(page.locator("[data-state=empty]")).toContainText("Choose another baseline");
  await expect(firstFinding(page)).toBeHidden();
});

test("it says that it waits or fails, and words become its query", async ({ page }) => {
  const release = await holdBack(page, "explain");
  await page.goto(`${server.url}/explain?${WHOLE}&q=orders`);
  await expect(page.locator("[data-state=loading]")).toHaveText("Comparing traces…");
  release();
  await expect(page.locator(".sides a")).toHaveText(["0", "400"]);
  await reloadWithAnswer(page, "explain", 503, "no querier answers");
  await expect(page.getByRole("alert")).toContainText("No querier answers");
});
