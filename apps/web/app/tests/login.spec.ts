// Single sign-on against a real provider, and how long a login lasts.

import { cpSync, globSync, readFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { credential, expect, expectAccessible, settled } from "./fixtures";
import type { Server } from "./server";
import { click, expectForm, expectTrace, SPANS, signOn, test } from "./sign-on";
import { otlp, traceId } from "./spans";

const inSeconds = (seconds: number): number => Math.floor(Date.now() / 1000) + seconds;

async function enterSecret(page: Page, link: string, secret: string): Promise<void> {
  await page.goto(link);
  await page.locator("[name=token]").fill(secret);
  await click(page, "Continue");
}

/** Posts a step of a login from the page that is open, and returns the status. */
function post(page: Page, server: Server, step: object): Promise<number | string> {
  const headers = { "X-Requested-With": "vivace", "Content-Type": "application/json" };
  const options = { method: "POST", headers, credentials: "include", body: JSON.stringify(step) } as const;
  return page.evaluate(
    ({ url, options }) =>
      fetch(url, options).then(
        ({ status }) => status,
        () => "blocked",
      ),
    { url: `${server.url}/api/login`, options },
  );
}

for (const way of ["single sign-on", "a secret"]) {
  test(`a login by ${way} opens the link, lasts for other tabs and servers, and ends in all tabs`, async ({
    page,
    context,
    open,
  }) => {
    const { server, link, secret } = await open();
    if (way === "a secret") {
      await page.goto(link);
      await page.locator("[name=token]").fill(secret);
      await expectAccessible(page);
      await click(page, "Continue");
    } else await signOn(page, link, "member");
    await expectTrace(page);
    expect(page.url()).toBe(link);
    expect(JSON.stringify(await context.storageState())).not.toContain(secret);

    // The second server shares nothing with the first but its settings, like a replica.
    await server.stop();
    await open({ HTTP_LISTEN: `127.0.0.1:${new URL(link).port}` });
    const tab = await context.newPage();
    await tab.goto(link);
    await expectTrace(tab);

    await tab.goto(`${server.url}/login`);
    await click(tab, "Sign out");
    await expectForm(page);
    await expect.poll(() => context.cookies(`${server.url}/api/login`)).toEqual([]);
  });
}

test("an account at the provider is not enough, and the next try can use another", async ({ page, open }) => {
  const { link } = await open();

  await signOn(page, link, "stranger");
  await expect(page.getByRole("alert")).toContainText(/may not enter.*stranger@other.example/);
  await page.reload();
  await click(page, "Use single sign-on");
  await click(page, "unverified");
  await expect(page.getByRole("alert")).toContainText("lacks email_verified");

  await click(page, "Use single sign-on");
  await click(page, "member");
  await expectTrace(page);
});

test("an address that only UserInfo has admits a person, also at a replica", async ({ page, open, provider }) => {
  provider.offersClaimsParameter = false;
  const { link, server } = await open();

  await signOn(page, link, "unverified");
  await expect(page.getByRole("alert")).toContainText(/unverified@shop.example.*email_verified/);
  provider.falsifyNext = () => ({ sub: "stranger" });
  await signOn(page, link, "member");
  await expect(page.getByRole("alert")).toContainText("(sub)");

  await page.context().clearCookies();
  await signOn(page, link, "member");
  await expectTrace(page);
  await settled(page);

  await server.stop();
  await open({ HTTP_LISTEN: `127.0.0.1:${new URL(link).port}` });
  await page.goto(link);
  await expectTrace(page);
  expect(provider.grants).not.toContain("refresh_token");
});

test("the claims of tenants, verbs and masks may be nested", async ({ page, open, provider }) => {
  const { link } = await open({
    MULTITENANCY_ENABLED: "true",
    ACCESS_JWT_TENANTS_CLAIM: "app.tenants",
    ACCESS_JWT_VERBS_CLAIM: "app.roles",
    ACCESS_JWT_MASK_CLAIM: "app.mask",
  });

  provider.falsifyNext = () => ({ app: { tenants: ["a"], roles: ["write"] } });
  await signOn(page, link, "member");
  await expect(page.getByRole("alert")).toContainText("lack the verb read");

  provider.falsifyNext = () => ({ app: { tenants: ["a"], mask: "all" } });
  await signOn(page, link, "member");
  await expect(page.getByRole("alert")).toContainText("lacks the claim app.roles");

  await signOn(page, link, "auditor");
  await expect(page.getByRole("treegrid")).toContainText("hidden bank");
});

test("a person who has lost their last role is refused, also by a server that never saw it", async ({
  page,
  open,
  provider,
}, info) => {
  const first = await open();
  provider.falsifyNext = () => ({ verbs: ["read"] });
  await signOn(page, first.link, "member");
  await expectTrace(page);

  const record = `${first.server.folder}/store/access`;
  await expect.poll(() => globSync(`${record}/*/verbs`)).toHaveLength(1);
  cpSync(record, info.outputPath("data/store/access"), { recursive: true });
  const second = await open({ DATA_DIR: info.outputPath("data") });

  await page.context().clearCookies();
  await signOn(page, second.link, "member");
  await expect(page.getByRole("alert")).toContainText("lacks the claim verbs");
});

test("a saved trace has only stored spans, and says that a mask hides others", async ({ page, open }) => {
  const { link } = await open({ MULTITENANCY_ENABLED: "true", ACCESS_JWT_MASK_CLAIM: "mask" });
  await signOn(page, link, "contractor");

  const download = page.waitForEvent("download");
  await click(page, "Save JSON");
  const saved = readFileSync(await (await download).path(), "utf8");

  expect(saved).toContain("GET /pay");
  expect(saved).not.toContain("bank");
  expect(saved).toContain("your mask hides");
});

test("claims give tenants, verbs and a mask", async ({ page, open, provider }) => {
  const { link, server } = await open({ MULTITENANCY_ENABLED: "true", ACCESS_JWT_MASK_CLAIM: "mask" });

  await signOn(page, link, "member");
  await expect(page.getByRole("alert")).toContainText("names no tenant");
  provider.falsifyNext = () => ({ mask: undefined });
  await signOn(page, link, "contractor");
  await expect(page.getByRole("alert")).toContainText("MASK_CLAIM");

  await signOn(page, link, "contractor");
  await expect(page.getByRole("treegrid")).toContainText("hidden bank");

  await page.goto(`${server.url}/status`);
  await expect(page.locator("main")).toContainText("operators");
  const answer = page.waitForResponse(/outline/);
  await page.goto(`${link}&tenant=b`);
  expect((await answer).status()).toBe(403);
});

test("claims with which nothing could be shown are refused at the sign-in, by name", async ({
  page,
  open,
  provider,
}, info) => {
  const { link } = await open();
  await page.goto(link);
  await expectForm(page);
  await page.screenshot({ path: info.outputPath("sign-in.png") });

  for (const [claims, message] of [
    [{ tenants: ["a/b"] }, /names no tenant \(claim tenants\): "a\/b" is not a valid name/],
    [{ verbs: "write" }, /lack the verb read: the claim verbs/],
    [{ tenants: ["bank"] }, /other tenants than single-tenant.*the claim tenants has \["bank"\]/],
  ] as const) {
    provider.falsifyNext = () => claims;
    await signOn(page, link, "member");
    await expect(page.getByRole("alert")).toContainText(message);
    await expect(page.getByRole("button", { name: "Sign out" })).toBeHidden();
  }
  await page.screenshot({ path: info.outputPath("refusal.png") });
});

test("a secret for a foreign tenant is refused at the sign-in", async ({ page, open }, info) => {
  const secret = credential(info.outputPath("credentials.yaml"), "bank", "--tenants", "bank", "--verbs", "read");
  const { link } = await open();

  await enterSecret(page, link, secret);

  await expect(page.getByRole("alert")).toContainText("Not signed in: these credentials are for other tenants");
});

test("a client without a secret signs people in, too", async ({ page, open }) => {
  const { link } = await open({ ACCESS_OIDC_CLIENT_ID: "public", ACCESS_OIDC_CLIENT_SECRET: "" });

  await signOn(page, link, "member");

  await expectTrace(page);
});

test.describe("behind a proxy that asks for its own password", () => {
  test.use({ httpCredentials: { username: "door", password: "open" } });

  test("a login works, and the proxy may not cache its answers", async ({ page, open, gateway }) => {
    gateway.routes.set("", (await open()).server);
    gateway.demands = `Basic ${btoa("door:open")}`;

    const answer = page.waitForResponse((response) => response.url().includes("outline") && response.ok());
    await signOn(page, `${gateway.url}/trace/${traceId(1)}`, "member");

    await expectTrace(page);
    expect((await answer).headers()["cache-control"]).toBe("no-store");
  });
});

for (const difference of ["port", "path"]) {
  test(`signing out of a server does not end the login at another ${difference} of its host`, async ({
    page,
    open,
    gateway,
  }) => {
    const [first, second] = [await open(), await open()];
    gateway.routes.set("/staging", second.server).set("", first.server);
    const bases =
      difference === "port" ? [first.server.url, second.server.url] : [gateway.url, `${gateway.url}/staging`];

    for (const [left, kept] of [bases, [...bases].reverse()]) {
      await page.context().clearCookies();
      for (const base of [left, kept]) {
        await enterSecret(page, `${base}/trace/${traceId(1)}`, first.secret);
        await expectTrace(page);
      }

      await page.goto(`${left}/login`);
      await click(page, "Sign out");
      await expect(page).toHaveURL(`${left}/?last=15m`);
      await expectForm(page);

      await page.goto(`${kept}/trace/${traceId(1)}`);
      await expectTrace(page);
    }
  });
}

test("a token with a wrong audience, issuer or nonce is refused, and so is an expired one", async ({
  page,
  context,
  open,
  provider,
}) => {
  const { link } = await open();
  const wrong = { aud: "other", azp: "other", iss: "https://other.example", nonce: "other", exp: inSeconds(-120) };

  for (const [claim, value] of Object.entries(wrong)) {
    await context.clearCookies();
    provider.falsifyNext = () => ({ [claim]: value });
    await signOn(page, link, "member");
    await expect(page.getByRole("alert")).toContainText(`(${claim})`);
  }

  await page.goto(link);
  await expectForm(page);
});

test("an answer with a wrong state is refused before its code is used", async ({ page, open, provider }) => {
  const { link } = await open();
  await page.goto(link);
  const departure = page.waitForRequest(/\/auth\?/);
  await click(page, "Use single sign-on");
  const url = new URL((await departure).url());
  await page.waitForURL(/interaction/);

  url.searchParams.set("state", "other");
  await page.goto(url.href);
  await click(page, "member");

  await expect(page.getByRole("alert")).toContainText("(state)");
  expect(provider.grants).toEqual([]);
});

test("a foreign return address is not followed, and another site can neither read nor sign out", async ({
  page,
  context,
  open,
  provider,
}) => {
  const { link, server } = await open();
  const foreign = `${provider.url}/jwks`;

  await signOn(page, `${server.url}/login?${new URLSearchParams({ link: foreign, redirect_uri: foreign })}`, "member");
  await expect(page).toHaveURL(`${server.url}/?last=15m`);
  expect(await post(page, server, { step: "begin", redirectUri: foreign, asksAgain: false })).toBe(403);

  await page.goto(`${provider.url}/.well-known/openid-configuration`);
  expect(await post(page, server, { step: "end" })).toBe("blocked");
  // These requests have the cookie, as those from another port of the same host do.
  expect((await context.request.post(`${server.url}/api/login`, { data: { step: "end" } })).status()).toBe(403);
  expect((await context.request.get(`${server.url}/api/traces/${traceId(1)}`)).status()).toBe(401);

  await page.goto(link);
  await expectTrace(page);
});

for (const grant of ["refresh_token", "authorization_code"]) {
  test(`an expired login is renewed unasked, by ${grant}`, async ({ page, open, provider }) => {
    const { link } = await open();
    provider.issuesRefreshTokens = grant === "refresh_token";
    // Clocks may differ by a minute.
    provider.falsifyNext = () => ({ exp: inSeconds(8 - 60) });
    await signOn(page, link, "member");
    await expectTrace(page);
    await settled(page);

    await page.waitForTimeout(10_000);
    await page.goto(link, { waitUntil: "commit" });

    await expectTrace(page);
    expect(provider.grants).toEqual(["authorization_code", grant]);
  });
}

test("a person who may no longer enter is not called signed in", async ({ page, open, provider }) => {
  const { link } = await open();
  provider.issuesRefreshTokens = false;
  provider.falsifyNext = () => ({ exp: inSeconds(8 - 60) });
  await signOn(page, link, "member");
  await expectTrace(page);
  await settled(page);

  provider.falsifyNext = () => ({ email: "member@other.example" });
  await page.waitForTimeout(10_000);
  await page.goto(link, { waitUntil: "commit" });

  await expect(page.getByRole("alert")).toContainText(/^Not signed in: .*may not enter/);
  await expect(page.getByRole("heading", { level: 1 })).toHaveText("Sign in");
});

test("an open file survives a renewal by redirect, and does not stay in the browser", async ({
  page,
  context,
  open,
  provider,
}) => {
  const { link } = await open();
  provider.issuesRefreshTokens = false;
  await signOn(page, link, "member");
  await expectTrace(page);
  await settled(page);

  await click(page, "More");
  // Without its cookie, the login is refused as an expired one is.
  await context.clearCookies({ name: /^vivace_login/ });
  const chooser = page.waitForEvent("filechooser");
  await click(page, "Open file");
  const buffer = Buffer.from(JSON.stringify(otlp(traceId(2), SPANS)));
  await (await chooser).setFiles({ name: "saved.json", mimeType: "application/json", buffer });

  await expect(page.locator('[data-state="file"]')).toContainText("saved.json");
  await expectTrace(page);
  expect(provider.grants).toEqual(["authorization_code", "authorization_code"]);
  const { origins } = await context.storageState({ indexedDB: true });
  expect(JSON.stringify(origins)).toContain('"records":[]');
});

test("a wrong client secret is not blamed on the person", async ({ page, open }) => {
  const { link } = await open({ ACCESS_OIDC_CLIENT_SECRET: "expired" });

  await signOn(page, link, "member");

  await expect(page.getByRole("alert")).toContainText("refuses VIVACE_ACCESS_OIDC_CLIENT_ID or its secret");
});

test("while the provider is down, the page says so, and secrets work", async ({ page, open, provider }) => {
  const { link, secret } = await open({ ACCESS_OIDC_ISSUER: `${provider.url}/gone` });

  await page.goto(link);
  await click(page, "Use single sign-on");
  await expect(page.getByRole("alert")).toContainText(/cannot be asked now.*404/);

  await page.locator("[name=token]").fill(secret);
  await click(page, "Continue");
  await expectTrace(page);
});
