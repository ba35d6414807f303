// The page keeps nothing of one login for the next: not in its caches, its storage or its other tabs.

import type { Page } from "@playwright/test";
import { credential, expect, settled } from "./fixtures";
import type { Server } from "./server";
import { click, expectForm, expectTrace, SPANS, test } from "./sign-on";
import { otlp, traceId } from "./spans";

/** Each name of the first tenant has this word. */
const FIRST = /bank/;

interface Tenants {
  server: Server;
  bank: string;
  shop: string;
}

async function twoTenants(start: typeof Server.start): Promise<Tenants> {
  const file = test.info().outputPath("credentials.yaml");
  const bank = credential(file, "first", "--tenants", "bank,mail", "--verbs", "read,write");
  const shop = credential(file, "second", "--tenants", "shop", "--verbs", "read,write");
  const server = await start([], {
    ACCESS_MODES: "tokens",
    ACCESS_CREDENTIALS_FILE: file,
    MULTITENANCY_ENABLED: "true",
  });

  for (const [tenant, secret] of Object.entries({ bank, shop })) {
    const spans = [{ id: 1, service: `${tenant}-api`, name: `GET /${tenant}`, from: 0, to: 10 }];
    await server.send(otlp(traceId(1), spans), { Authorization: `Bearer ${secret}`, "X-Scope-OrgID": tenant });
  }
  return { server, bank, shop };
}

async function enter(page: Page, secret: string): Promise<void> {
  await page.locator("[name=token]").fill(secret);
  await click(page, "Continue");
}

const storageOf = (page: Page): Promise<string> =>
  page.evaluate(() => {
    // A sealed login is random text, which may have any word.
    const entries = [localStorage, sessionStorage].flatMap((storage) => Object.entries(storage));
    return JSON.stringify(entries.filter(([key]) => !key.startsWith("vivace.login:")));
  });

/** Signs in for the bank, and leaves its names in two tabs. The first is then on the Account page. */
async function workForBank(page: Page, { server, bank }: Tenants): Promise<Page> {
  await page.goto(`${server.url}/?tenant=bank`);
  await enter(page, bank);
  await expect(page.locator("main")).toContainText("bank-api");

  const tab = await page.context().newPage();
  await tab.goto(`${server.url}/trace/${traceId(1)}?tenant=bank`);
  await expect(tab.getByRole("treegrid")).toContainText("GET /bank");

  for (const opened of [page, tab]) {
    await opened.evaluate(() => {
      // These stand for any cache and key, also those that are yet to be written.
      Object.assign(window, { cached: "bank" });
      sessionStorage.setItem("vivace.draft", "bank");
      localStorage.setItem("vivace.zone", "UTC");
    });
  }
  expect(await storageOf(page)).toContain("bank-api");

  await page.getByRole("link", { name: "bank", exact: true }).click();
  await expect(page.locator("[name=tenant]")).toHaveValue("bank");
  return tab;
}

async function expectNothingOfBank(page: Page): Promise<void> {
  expect(page.url()).not.toMatch(FIRST);
  expect(await page.content()).not.toMatch(FIRST);
  expect(await page.evaluate(() => "cached" in window)).toBe(false);
  expect(await storageOf(page)).not.toMatch(FIRST);
  expect(await storageOf(page)).toContain("UTC");
}

test("a sign-in without a sign-out leaves nothing of the previous login in any tab", { tag: "@views" }, async ({
  page,
  start,
}) => {
  const tenants = await twoTenants(start);
  const tab = await workForBank(page, tenants);

  await enter(page, tenants.shop);

  for (const opened of [page, tab]) {
    await expect(opened.locator("main")).toContainText("shop-api");
    await settled(opened);
    await expectNothingOfBank(opened);
  }
});

test("a sign-out leaves nothing of the login in any tab", async ({ page, start }) => {
  const tab = await workForBank(page, await twoTenants(start));

  await click(page, "Sign out");

  for (const opened of [page, tab]) {
    await expect(opened).not.toHaveURL(FIRST);
    await expectForm(opened);
    await expectNothingOfBank(opened);
  }
});

test("a browser without storage can still sign in", async ({ page, start }) => {
  const { server, shop } = await twoTenants(start);
  await page.addInitScript(() => {
    Storage.prototype.setItem = () => {};
  });

  await page.goto(server.url);
  await enter(page, shop);

  await expect(page.locator("main")).toContainText("shop-api");
});

test("a link that is long enough for a fragment opens after the sign-in, in all tabs", async ({ page, start }) => {
  const { server, shop } = await twoTenants(start);
  const link = `${server.url}/search#?${new URLSearchParams({ q: `{ name != "${"/".repeat(10_000)}" }` })}`;
  const tab = await page.context().newPage();
  for (const opened of [page, tab]) {
    await opened.goto(link);
    await expectForm(opened);
  }

  await enter(page, shop);

  for (const opened of [page, tab]) await expect(opened.locator("main")).toContainText("shop-api");
});

test("a file that was opened before the first sign-in is shown after it", async ({ page, open }) => {
  const { server, secret } = await open();
  await page.goto(server.url);
  await expectForm(page);

  await page.evaluate(
    (text) => {
      const dataTransfer = new DataTransfer();
      dataTransfer.items.add(new File([text], "saved.json"));
      dispatchEvent(new DragEvent("drop", { dataTransfer }));
    },
    JSON.stringify(otlp(traceId(2), SPANS)),
  );
  await enter(page, secret);

  await expect(page.locator('[data-state="file"]')).toContainText("saved.json");
  await expectTrace(page);
});
