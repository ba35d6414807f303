// What people read of the traces of real frameworks: integration-tests/frameworks.

import { readFileSync } from "node:fs";
import { gunzipSync } from "node:zlib";
import { expect, expectAccessible, settled, test } from "./fixtures";
import type { Server } from "./server";

interface Episode {
  action: string;
  fault: string | null;
  resourceSpans: { scopeSpans: { spans: { traceId: string; startTimeUnixNano: string }[] }[] }[];
}

/** Recordings keep their times, which are older than any retention. */
const FOR_EVER = { COMPACTOR_RETENTION: "0s" };

const spansOf = (episode: Episode | undefined) =>
  episode?.resourceSpans.flatMap(({ scopeSpans }) => scopeSpans.flatMap(({ spans }) => spans)) ?? [];

/** Sends the episodes without a fault. Returns their time as parameters of the page, and the address of an action's trace. */
async function replay(server: Server, framework: string) {
  const file = new URL(`../../../../integration-tests/frameworks/recorded/${framework}.json.gz`, import.meta.url);
  const recorded: Episode[] = JSON.parse(gunzipSync(readFileSync(file)).toString()).episodes;
  const episodes = recorded.filter(({ fault }) => !fault);
  await server.send({ resourceSpans: episodes.flatMap(({ resourceSpans }) => resourceSpans) });

  const starts = episodes.flatMap(spansOf).map((span) => Math.floor(Number(span.startTimeUnixNano) / 1e6));
  const from = Math.min(...starts) - 1000;
  return {
    times: `from=${from}&to=${from + 600_000}`,
    traceOf: (action: string): string =>
      `${server.url}/trace/${spansOf(episodes.find((episode) => episode.action === action))[0]?.traceId}`,
  };
}

for (const [framework, action, operation] of [
  ["graphql", "unhandled error", "query GetItem"],
  ["mcp", "unhandled error", "tools/call get_item"],
  ["nextjs", "page: unhandled error", "GET /items/[name]"],
] as const) {
  test(`lists and titles of ${framework} have the operation and the outcome of the unit of work`, async ({
    page,
    start,
  }) => {
    const server = await start([], FOR_EVER);
    const { times, traceOf } = await replay(server, framework);

    await page.goto(`${server.url}/search?${times}&limit=200`);
    const row = page.locator(`.results [href*="${traceOf(action).split("/").at(-1)}"]`);
    await expect(row.locator("bdi")).toHaveText(operation);
    await expect(row.getByRole("img", { name: "failed" })).toBeAttached();

    await page.goto(traceOf(action));
    await expect(page.getByRole("heading", { level: 1 })).toHaveText(operation);
    await expect(page.locator(".story")).toHaveText(/^Error in shop: .*price is missing/);
    await expect(page.locator("[data-state=adjusted]")).toHaveCount(0);
  });
}

test("behind a platform that withholds its span, time is attributed and nothing seems wrong", async ({
  page,
  start,
}) => {
  const server = await start([], FOR_EVER);
  const { times, traceOf } = await replay(server, "cloud-run");

  await page.goto(`${server.url}/?${times}`);
  const kinds = page.getByRole("table", { name: "Kinds of requests" }).getByRole("row", { name: "GET /items" });
  await page.getByRole("button", { name: "Explain all" }).click();
  await expect(kinds).toHaveText([/% catalog SELECT/, /% catalog SELECT/]);

  await page.goto(`${server.url}/search?${times}`);
  await expect(page.locator(".results")).toContainText("· refused");

  await page.goto(traceOf("unknown item"));
  await expect(page.locator(".story")).toHaveText("Refused in shop: HTTP 404");
  await settled(page);
  await expect(page.locator(".trace .notice")).toHaveCount(0);
  await expect(page.getByRole("treegrid")).not.toContainText("parent missing");

  await page.getByText("Structure").click();
  await expect(page.getByText("placed below the call that ran at that time")).toBeVisible();
  await expectAccessible(page);
});
