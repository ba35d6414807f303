// The search, on the traces of the demo.

import type { Page } from "@playwright/test";
import type { Facets, FoundTrace } from "../src/api/types";
import { brief, count } from "../src/format";
import { type Demo, drag, expect, expectAccessible, holdBack, reloadWithAnswer, settled, test } from "./fixtures";

const CHECKOUT = '{ resource.service.name = "checkout" }';

const asked = (page: Page, name: string): string | null => new URL(page.url()).searchParams.get(name);
const ids = (page: Page): Promise<string[]> =>
  page
    .locator("[data-row]")
    .evaluateAll((links) => links.map((link) => /trace\/(\w+)/.exec(link.getAttribute("href") ?? "")?.[1] ?? ""));

test("traces and counts are those of the API, in both orders", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?${demo.times}`);
  await page
    .getByRole("complementary")
    .getByRole("link", { name: /^checkout/ })
    .first()
    .click();
  expect(asked(page, "q")).toBe(CHECKOUT);
  const facets = await demo.server.api<Facets>("search/facets", { q: CHECKOUT, ...demo.range });
  await expect(page.locator(".histogram h2")).toHaveText(`${count(facets.spans)} matching spans`);
  const counts = facets.facets.flatMap((facet) => facet.values.map((value) => brief(value.count)));
  await expect(page.locator(".facets li .soft")).toHaveText(counts);
  await expect(page.getByText("Rarer values are not listed")).toHaveCount(
    facets.facets.filter(({ more }) => more).length,
  );
  for (const order of ["Slowest", "Newest"]) {
    await page.getByRole("link", { name: order, exact: true }).click();
    const params = { q: CHECKOUT, limit: 50, order: order.toLowerCase(), ...demo.range };
    const { traces } = await demo.server.api<{ traces: { traceID: string }[] }>("search", params);
    await expect.poll(() => ids(page)).toEqual(traces.map((trace) => trace.traceID.padStart(32, "0")));
  }
  await expect(page.locator(".results .service-name")).toHaveText(Array(50).fill("checkout"));
  await expectAccessible(page);

  const second = (await ids(page))[1];
  for (const key of "jjjk") await page.keyboard.press(key);
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(new RegExp(`/trace/${second}`));
  await expect(page.getByRole("treegrid")).toBeVisible();
  await page.keyboard.press("Escape");
  await expect(page.locator("[data-row]").nth(1)).toBeFocused();
  await page.locator(".facets .on a").first().click();
  expect(asked(page, "q")).toBe("{ }");
});

test("the first result is one Tab away, after loading and after a search", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?${demo.times}`);
  await expect(page.locator(".cm-content")).toBeVisible();
  for (const keys of [[], ["/", "Enter"]]) {
    for (const key of keys) await page.keyboard.press(key);
    await settled(page);
    await page.keyboard.press("Tab");
    await page.keyboard.press("Enter");
    await expect(page.locator("[data-row]").first()).toBeFocused();
  }
});

test("a drag offers to zoom into the time, also at the earlier URL of the scatter plot", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?${demo.times}&q=${CHECKOUT}&view=scatter`);
  await expectAccessible(page);
  await drag(page, page.locator(".histogram .u-over"), [0.25, 0.5], [0.75, 0.5]);
  await page.getByRole("link", { name: "Zoom" }).click();
  expect(Number(asked(page, "from")) / 1000 - demo.range.start).toBeCloseTo(125, -1);
  expect(Number(asked(page, "to")) / 1000 - demo.range.start).toBeCloseTo(375, -1);
});

test("a relative range stays relative, and times are shown in the person's zone or in UTC", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?last=1h`);
  await expect(page.locator(".range")).toHaveText("Last hour UTC+5:30");
  expect([asked(page, "last"), asked(page, "from")]).toEqual(["1h", null]);
  await page.goto(`${demo.server.url}/search?from=now-2h`);
  expect(asked(page, "last")).toBe("2h");
  await page.goto(`${demo.server.url}/search?from=${Date.UTC(2026, 0, 2, 10)}&to=${Date.UTC(2026, 0, 2, 11)}`);
  await expect(page.locator(".range")).toHaveText("Jan 2, 15:30:00 to 16:30:00 UTC+5:30");
  await expect(page.locator(".range")).toHaveAttribute("title", /10:00:00.000 UTC/);
  await page.locator(".range").click();
  await page.getByLabel("From").fill("soon");
  await page.getByLabel("From").press("Enter");
  await expect(page.locator("#ranges [role=alert]")).toContainText("must be a time");
  await page.getByLabel("From").fill("2026-01-02 3pm");
  await page.getByRole("button", { name: "Show this time" }).click();
  expect(Number(asked(page, "from"))).toBe(Date.UTC(2026, 0, 2, 9, 30));
  await page.locator(".range").click();
  await page.getByLabel("Times in UTC").check();
  await page.getByLabel("From").fill("2026-01-02 8am");
  await page.getByLabel("From").press("Enter");
  await page.reload();
  await expect(page.locator(".range")).toHaveText("Jan 2, 08:00:00 to 11:00:00 UTC");
  await expect(page.locator("[data-state=empty]")).toContainText("No trace matches in this time");
  await page.getByRole("link", { name: "Show that time" }).click();
  await expect(page.locator("[data-row]")).toHaveCount(50);
});

test("the slowest traces lead to the slowest matching spans, and errors have their messages", async ({
  page,
  demo,
}) => {
  await page.goto(`${demo.server.url}/search?${demo.times}&q=${CHECKOUT}&order=slowest`);
  await page.getByRole("link", { name: "slowest matching spans" }).click();
  await expect(page.getByRole("table", { name: "Spans" }).locator("[aria-sort=descending]")).toHaveText("Duration");
  await page.goto(`${demo.server.url}/search?${demo.times}&q={ status = error }`);
  await expect(page.locator(".results")).toContainText(/(Error|Exception): \w+/);
});

test("an empty answer says why, and links to the query that was meant", async ({ page, demo }) => {
  for (const [stage, name, shown] of [
    ["", 'Name contains "PlaceOrder"', "[data-row]"],
    [" | rate()", ".*PlaceOrder.*", ".series canvas"],
  ] as const) {
    await page.goto(`${demo.server.url}/search?${demo.times}&q={ name =~ "PlaceOrder" }${stage}`);
    await page.locator("[data-suggestion]").getByRole("link", { name }).click();
    await expect(page.locator(shown).first()).toBeVisible();
  }
});

test("a metrics query is drawn with its unit, and a histogram of durations as a heatmap", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?${demo.times}&q={ } | rate() by (resource.service.name)`);
  await expect(page.locator(".series tbody")).toContainText("checkout");
  await expect(page.locator(".series canvas")).toBeVisible();
  await page.goto(`${demo.server.url}/search?${demo.times}&q={ } | quantile_over_time(duration, 0.95)`);
  await expect(page.locator(".series td")).toHaveText(["p95", /^[\d,]+$/, /\d ms$/, /\d m?s$/]);
  await page.goto(`${demo.server.url}/search?${demo.times}&q={ } | histogram_over_time(duration)`);
  await page.getByRole("img", { name: /^Heatmap/ }).hover();
  await expect(page.locator(".reading")).toHaveText(/s to [\d.]+ .s: \d+ span/);
});

test("a search that waits, is partial or fails says so", async ({ page, demo }) => {
  const address = `${demo.server.url}/search?${demo.times}&q=${CHECKOUT}`;
  const release = await holdBack(page, "search");
  await page.goto(address);
  await expect(page.locator("[data-state=loading]")).toHaveText("Searching…");
  release();
  await expect(page.locator("[data-row]")).toHaveCount(50);
  await reloadWithAnswer(page, "search", 200, '{"traces":[],"done":true,"warnings":["1 block is damaged"]}\n');
  await expect(page.locator("[data-state=partial]")).toContainText("1 block is damaged");
  await reloadWithAnswer(page, "search", 200, '{"traces":[]}\n');
  await expect(page.getByRole("alert")).toContainText("The answer broke off");
  await page.goto(`${demo.server.url}/search?last=7d&q=${CHECKOUT}`);
  await expect(page.locator("[data-state=partial]")).toContainText("too long for counts");
  await expect(page.locator("[data-row]")).toHaveCount(50);
  await page.goto(`${demo.server.url}/search?last=30d`);
  await expect(page.getByRole("alert")).toContainText("Ask for less");
  await expectAccessible(page);
});

test("a slow table shows the end of its range first, and says so", async ({ page, demo }) => {
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  await page.route(
    ({ pathname, searchParams }) =>
      pathname.endsWith("/tables/spans") && searchParams.get("start") === `${demo.range.start}000000000`,
    (route) => released.then(() => route.continue()),
  );
  await page.goto(`${demo.server.url}/search?${demo.times}&view=spans&order=slowest`);
  await expect(page.getByText("Only the last 30 seconds so far.")).toBeVisible();
  await expect(page.locator("[data-row]")).toHaveCount(50);

  release();
  await expect(page.getByRole("heading", { name: "The 50 slowest spans" })).toBeVisible();
  await expect(page.getByText("so far")).toHaveCount(0);
});

/** Answers each search that has this start and end in the server's place, unless it has a continuation. */
async function answerSearch(page: Page, { start, end }: Demo["range"], lines: object[]): Promise<void> {
  await page.route(
    ({ pathname, searchParams }) =>
      pathname.endsWith("/api/search") &&
      searchParams.get("start") === `${start}000000000` &&
      searchParams.get("end") === `${end}000000000` &&
      !searchParams.has("continuation"),
    (route) => route.fulfill({ body: lines.map((line) => `${JSON.stringify(line)}\n`).join("") }),
  );
}

/** The continuation that the server would write for the first timeout: four parts, and their nanoseconds. */
const inQuarters = ({ start, end }: Demo["range"]): string => `4-${Math.ceil((end - start) / 4)}000000000`;

async function tracesOf(demo: Demo, params: Record<string, string | number>): Promise<FoundTrace[]> {
  return (await demo.server.api<{ traces: FoundTrace[] }>("search", { q: "{ }", limit: 50, ...params })).traces;
}

const paddedIds = (traces: FoundTrace[]): string[] => traces.map(({ traceID }) => traceID.padStart(32, "0"));

test("a search whose time runs out says how far it has looked, and goes on from there", async ({ page, demo }) => {
  const rest = { start: demo.range.start, end: demo.range.end - 60 };
  const line = {
    metrics: {},
    done: true,
    searchedSince: `${rest.end}000000000`,
    message: "the search ran out of time",
  };
  const older = await tracesOf(demo, rest);
  expect(older).toHaveLength(50);

  // The second time, the first answer has a trace that the rest finds again.
  for (const traces of [[], older.slice(0, 1)]) {
    await answerSearch(page, demo.range, [{ ...line, traces }]);
    await page.goto(`${demo.server.url}/search?${demo.times}`);
    await expect(
      page.getByRole("heading", { name: traces.length ? "1 trace so far" : "No trace matches so far" }),
    ).toBeVisible();
    await expect(page.locator("[data-state=partial]")).toContainText("Incomplete. Looked back to");

    await page.getByRole("button", { name: "Search further back" }).click();
    await expect(page.getByRole("heading", { name: "The 50 newest traces" })).toBeVisible();
    expect(await ids(page)).toEqual(paddedIds(older));
    await expect(page.getByRole("button", { name: /^(Stop|Search further back)$/ })).toHaveCount(0);
  }
});

test("a search for the slowest keeps its traces at the timeout, and goes on in parts", async ({ page, demo }) => {
  const slowest = await tracesOf(demo, { order: "slowest", ...demo.range });
  const continuation = inQuarters(demo.range);
  const timeout = { error: { status: 504, code: "timeout", message: "query was not answered in time", continuation } };
  await answerSearch(page, demo.range, [{ traces: slowest.slice(0, 2), metrics: {} }, timeout]);

  await page.goto(`${demo.server.url}/search?${demo.times}&order=slowest`);
  await expect(page.locator("[data-state=partial]")).toContainText("traces may be missing");
  await expect(page.getByRole("heading", { name: "2 traces so far" })).toBeVisible();

  await page.getByRole("button", { name: "Search in parts" }).click();
  await expect(page.getByRole("heading", { name: "The 50 slowest traces" })).toBeVisible();
  expect(await ids(page)).toEqual(paddedIds(slowest));
  await expect(page.locator("[data-state=partial]")).toHaveCount(0);
});

test("a search for the slowest goes on in parts if its range has too many spans", async ({ page, demo }) => {
  const message = "the query would scan too much";
  const refusal = { error: { status: 400, code: "range_too_long", message, continuation: inQuarters(demo.range) } };
  await answerSearch(page, demo.range, [refusal]);

  await page.goto(`${demo.server.url}/search?${demo.times}&order=slowest`);
  await expect(page.locator("[data-state=partial]")).toContainText("The query would scan too much.");

  await page.getByRole("button", { name: "Search in parts" }).click();
  await expect(page.getByRole("heading", { name: "The 50 slowest traces" })).toBeVisible();
});

test("a longer list stays when the range changes", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/search?${demo.times}`);
  const limits: (string | null)[] = [];
  page.on("request", (request) => {
    const url = new URL(request.url());
    if (url.pathname.endsWith("/api/search")) limits.push(url.searchParams.get("limit"));
  });
  await page.getByRole("button", { name: "Show more", exact: true }).click();
  await expect.poll(() => limits.at(-1)).toBe("250");
  await settled(page);

  limits.length = 0;
  await page.evaluate(() => {
    const params = new URLSearchParams(location.search);
    params.set("to", `${Number(params.get("to")) + 60_000}`);
    history.pushState(null, "", `/search?${params}`);
    dispatchEvent(new PopStateEvent("popstate"));
  });
  await expect.poll(() => limits.at(-1)).toBe("250");
  await settled(page);
  expect(limits).not.toContain("50");
});
