// The start, with and without spans.

import { execFileSync } from "node:child_process";
import type { Errors, Overview } from "../src/api/types";
import { count, duration, percent, rate, withShortNames } from "../src/format";
import { answerOnce, expect, expectAccessible, holdBack, settled, test } from "./fixtures";
import { otlp, type Span, traceId } from "./spans";

test("without spans it tells how to send one, and comes alive when that is done", async ({ page, start }) => {
  const server = await start();
  await page.goto(server.url);
  await expect(page.locator("pre").first()).toContainText(`ENDPOINT=http://localhost:${server.otlpPort}`);
  await expectAccessible(page);
  execFileSync("sh", ["-ec", String(await page.locator("pre").last().textContent())], { stdio: "pipe" });
  await expect(page.getByRole("table", { name: "Services" })).toContainText("terminal");
  await expect(page.getByText("too few spans yet")).toBeVisible();
  await page.getByRole("table", { name: "Newest requests" }).getByRole("link", { name: "hello" }).click();
  await expect(page.locator(".facts")).toContainText("1.00 s · 1 span");
});

test("its numbers are those of the API, and two clicks lead to why a service is slow", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/?${demo.times}`);
  const { services, changes } = await demo.server.api<Overview>("changes", { ...demo.range, extrapolate: "true" });
  const table = page.getByRole("table", { name: "Services" });
  await expect(table.locator("td .amount, td.number")).toHaveText(
    services.flatMap((it) => [
      it.requests > 0 && it.requests < 10 ? `${it.requests} in all` : rate(it.rate),
      percent(it.errors / it.requests),
      duration(it.p95),
      duration(it.p50),
    ]),
  );
  await expect(page.locator(".changes li")).toContainText(changes.map(({ summary }) => withShortNames(summary)));
  await expect(table.locator("tbody tr").first()).toContainText(/^checkout.*slower.*2\.32\.0 since/);
  await page.getByRole("button", { name: "Explain all" }).click();
  await expect(page.getByRole("table", { name: "Kinds of requests" })).toContainText(/\d+ % checkout SELECT percent/);
  await expect(page.locator(".spent tr:has(.changed)")).toContainText(["POST /checkout"]);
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

test("a new error links to its first trace, and to all its spans", async ({ page, start }) => {
  const server = await start();
  const now = Date.now();
  const resourceSpans = Array.from({ length: 7200 }, (_, position) => {
    const age = position + 1;
    const error = age < 600 && age % 60 === 55 ? `no coupon ${age}` : undefined;
    const spans = [1, 2, 3].map((id) => ({ id, service: "till", name: "POST /pay", from: 0, to: 9 }));
    return spans.flatMap((span) => {
      const trace = otlp(
        traceId(age * 4 + span.id),
        [{ ...span, error: span.id === 1 ? error : undefined }],
        now - age * 1000,
      );
      return (trace as { resourceSpans: object[] }).resourceSpans;
    });
  });
  await server.send({ resourceSpans: resourceSpans.flat() });

  await page.goto(server.url);
  const change = page.locator(".changes li");
  await expect(change).toContainText("till POST /pay has a new error “no coupon *”");
  await expect(change.locator(".soft a")).toHaveAttribute("href", new RegExp(`trace/${traceId(595 * 4 + 1)}`));
  await change.getByRole("link", { name: "Traces" }).click();
  await expect(page.locator(".results [data-row]")).toHaveCount(10);
});

test("pings of pools and polls for messages are not listed as requests", async ({ page, start }) => {
  const server = await start();
  const roots: Partial<Span>[] = [
    { name: "GET /", kind: 2 },
    { name: "PING", kind: 3, attributes: { "db.system": "redis" } },
    { name: "orders receive", kind: 5, attributes: { "messaging.operation": "receive" } },
  ];
  for (const [number, root] of roots.entries()) {
    await server.send(otlp(traceId(number + 1), [{ id: 1, service: "till", name: "", from: 0, to: 9, ...root }]));
  }

  await page.goto(server.url);
  const kinds = page.getByRole("table", { name: "Kinds of requests" });
  await expect(kinds.locator("[data-row], .owner")).toHaveText(["GET /", "till"]);
});

test("each number of a service leads to the requests that it is made of", async ({ page, start }) => {
  const server = await start();
  const requests: Partial<Span>[] = [
    { name: "GET /cart", to: 200 },
    { name: "GET /pay", to: 20, attributes: { "http.response.status_code": 503 } },
    { name: "GET /healthz", to: 900 },
  ];
  for (const [number, request] of requests.entries()) {
    const span = { id: 1, service: "till", name: "", kind: 2, from: 0, to: 0, ...request };
    await server.send(otlp(traceId(number + 1), [span]));
  }

  for (const [title, healthChecks, traces] of [
    ["Show the requests", false, [/GET/, /GET/]],
    ["Show the requests", true, [/GET/, /GET/, /GET/]],
    ["Show the failed ones", false, [/pay/]],
    ["Show the slowest", true, [/cart/]],
  ] as const) {
    await page.goto(`${server.url}/?healthChecks=${healthChecks}`);
    await page.getByRole("table", { name: "Services" }).getByTitle(title).click();
    await expect(page.locator(".results [data-row]")).toHaveText(traces);
  }
});

test("it says when the watcher trails, and a stall has a view without an explanation", async ({ page, demo }) => {
  const judgedUntilMs = Date.now() - 5 * 60_000;
  const stall = {
    id: "20260102-1000-1f3a9c",
    kind: "unwatched",
    state: "open",
    trouble: true,
    summary: "Vivace is not looking for incidents",
    sinceMs: judgedUntilMs,
    affected: [],
    culprits: [],
    answers: [],
    curve: [],
    explain: {},
  };
  let changes: object[] = [];
  let withoutSpans = {};
  await page.route(
    (url) => /\/api\/(changes|incidents)$/.test(url.pathname),
    async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({
        json: { ...json, changes, incidents: changes, judgedUntilMs, trailing: true, ...withoutSpans },
      });
    },
  );

  await page.goto(`${demo.server.url}/?${demo.times}`);
  await expect(page.getByText("It has looked for incidents only until")).toBeVisible();
  await expect(page.getByText("No change was found.")).toBeVisible();

  const incident = { ...stall, kind: "errors", service: "orders", summary: "orders has 60 % errors" };
  changes = [incident];
  await page.goto(`${demo.server.url}/incident?id=${incident.id}`);
  await expect(page.getByRole("region", { name: "Incident" })).toContainText("The watcher trails.");

  withoutSpans = { services: [], message: "the requests of the services are missing" };
  for (const view of ["service?name=orders&", "?"]) {
    await page.goto(`${demo.server.url}/${view}${demo.times}`);
    await expect(page.getByRole("list", { name: "What changed" })).toContainText(incident.summary);
    await expect(page.getByText("The watcher trails.")).toBeVisible();
    await expect(page.getByText(/no spans in this time/i)).toHaveCount(0);
  }

  changes = [stall];
  await page.reload();
  await expect(page.getByRole("list", { name: "What changed" })).toContainText(stall.summary);
  await expect(page.getByText("The watcher trails.")).toHaveCount(0);
  await page.getByRole("list", { name: "What changed" }).getByRole("link", { name: "Open" }).click();
  await expect(page.getByRole("region", { name: "Incident" })).toContainText(stall.summary);
  await page.getByText("Acknowledge or mute").click();
  await expect(page.getByRole("button", { name: "This is normal now" })).toHaveCount(0);
  await settled(page);
  await page.unrouteAll({ behavior: "wait" });
});

test("the longest list of requests still says that it is cut", async ({ page, demo }) => {
  await page.route(
    (url) => url.pathname.endsWith("/api/metrics/breakdown"),
    async (route) => {
      const json = await (await route.fetch()).json();
      await route.fulfill({ json: { ...json, rows: Array(20).fill(json.rows[0]), more: true } });
    },
  );

  await page.goto(`${demo.server.url}/?${demo.times}`);
  await page.getByRole("button", { name: "Show more requests" }).click();
  await expect(page.getByText("Rarer requests are not listed.")).toBeVisible();
  await settled(page);
});

test("errors are listed by origin, and lead to their spans and to an example", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/?${demo.times}`);
  const all = await demo.server.api<Errors>("metrics/errors", demo.range);
  const groups = all.groups
    .filter((it) => it.count > it.healed)
    .sort((a, b) => b.count - b.healed - a.count + a.healed);
  const rows = page.getByRole("table", { name: "Errors by origin" }).locator("tbody tr");
  await expect(rows).toContainText(groups.slice(0, 5).map(({ message }) => message));
  await expect(rows.locator("td:nth-child(2)")).toContainText(
    groups.slice(0, 5).map((group) => count(group.count - group.healed)),
  );
  await rows.first().getByRole("link", { name: "Trace", exact: true }).click();
  await expect(page.getByRole("complementary")).toContainText(String(groups[0]?.service));
  await page.goBack();
  await rows.first().locator("[data-row]").click();
  await expect(page.locator(".results [data-row]").first()).toBeVisible();
});

test("it asks for whole minutes, accepts older counts, and says quietly how old they are", async ({ page, demo }) => {
  let asked = new URLSearchParams();
  await page.route(
    (url) => url.pathname.endsWith("/api/changes"),
    async (route) => {
      asked = new URL(route.request().url()).searchParams;
      const headers = { "X-Vivace-As-Of": "2026-01-02T10:00:07Z" };
      await route.fulfill({ headers, json: await (await route.fetch()).json() });
    },
  );

  await page.goto(demo.server.url);
  await expect(page.getByRole("contentinfo")).toContainText("Counted as of Jan 2, 15:30:07.");
  await expectAccessible(page);
  await expect(page.locator("[data-state=partial]")).toHaveCount(0);
  expect(asked.get("maxAge")).toBe("2m");
  expect(BigInt(String(asked.get("start"))) % 60_000_000_000n).toBe(0n);

  await page.getByRole("link", { name: "Status", exact: true }).click();
  await expect(page.getByRole("contentinfo")).toBeHidden();
});

test("a refresh does not repeat what was slow to answer", async ({ page, demo }) => {
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 60_000);
  const asked: string[] = [];
  page.on("request", (request) => asked.push(new URL(request.url()).pathname));
  const times = (): number[] =>
    ["/api/changes", "/api/explain"].map((path) => asked.filter((it) => it === path).length);
  const release = await holdBack(page, "explain");
  await page.goto(demo.server.url);
  const explainAll = page.getByRole("button", { name: "Explain all" });
  await expect(explainAll).toBeVisible();
  expect(times()).toEqual([1, 0]);
  await explainAll.click();
  await expect.poll(times).toEqual([1, 1]);
  await page.clock.runFor(1000);
  release();
  for (const [millis, expected] of [
    [10_000, [2, 1]],
    [100_000, [3, 2]],
  ] as const) {
    await settled(page);
    const answer = page.waitForResponse("**/api/changes?*");
    await page.clock.fastForward(millis);
    await expect.poll(times).toEqual(expected);
    await (await answer).finished();
  }
});

test("errors and requests are shown although the changes have timed out", async ({ page, demo }) => {
  await answerOnce(page, "changes", 504, "query was not answered within 30s");
  await page.goto(demo.server.url);
  await expect(page.getByText("query was not answered within 30s")).toBeVisible();
  await expect(page.getByRole("table", { name: "Kinds of requests" })).toBeVisible();
});

for (const [view, address] of [
  ["start page", "/?"],
  ["page of a service", "/service?name=payment&"],
]) {
  test(`the ${view} shows errors while it waits for the changes, and keeps them then`, async ({ page, demo }) => {
    const release = await holdBack(page, "changes");
    const errors = page.locator("table.origins").first();

    await page.goto(`${demo.server.url}${address}${demo.times}`);
    await expect(errors).toBeVisible();
    await expect(page.locator("main > [data-state=loading]")).toBeVisible();

    release();
    await expect(page.locator("main > [data-state=loading]")).toBeHidden();
    await expect(page.locator(".halves")).toHaveCount(1);
    await expect(errors).toBeVisible();
  });
}

test("the changes of a range that the user has left do not stay while the next ones are slow", async ({
  page,
  demo,
}) => {
  await page.goto(`${demo.server.url}/?${demo.times}`);
  await expect(page.getByRole("table", { name: "Services" })).toBeVisible();

  const release = await holdBack(page, "changes");
  await page.evaluate(() => {
    history.pushState(null, "", "/?last=24h");
    dispatchEvent(new PopStateEvent("popstate"));
  });
  await expect(page.getByRole("table", { name: "Services" })).toBeHidden();
  await expect(page.getByRole("table", { name: "Errors by origin" })).toBeVisible();

  release();
  await expect(page.getByRole("table", { name: "Services" })).toBeVisible();
});

test("the page returns to where the user was when the slow answer for another range comes", async ({ page, demo }) => {
  await page.setViewportSize({ width: 1280, height: 400 });
  await page.goto(`${demo.server.url}/?${demo.times}`);
  await expect(page.getByRole("table", { name: "Errors by origin" })).toBeVisible();
  await settled(page);
  const main = page.getByRole("main");
  const position = (): Promise<number> => main.evaluate((element) => element.scrollTop);
  await main.evaluate((element) => element.scrollTo(0, 300));
  expect(await position()).toBe(300);

  const release = await holdBack(page, "changes");
  await page.evaluate(() => {
    const params = new URLSearchParams(location.search);
    params.set("to", `${Number(params.get("to")) + 60_000}`);
    history.pushState(null, "", `/?${params}`);
    dispatchEvent(new PopStateEvent("popstate"));
  });
  await expect(page.getByText("Looking for changes")).toBeVisible();
  await expect(page.getByRole("table", { name: "Services" })).not.toBeAttached();
  await page.locator(".range").click();
  await page.locator(".range").click();

  release();
  await expect(page.getByRole("table", { name: "Services" })).toBeAttached();
  await expect.poll(position).toBe(300);
});

test("a partial answer and a server that is gone are told", async ({ page, start }) => {
  const server = await start();
  await page.route("**/assets/editor-*", (route) => route.abort());
  await answerOnce(page, "changes", 200, '{"changes":[],"services":[],"message":"1 block is damaged"}');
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
