// Pictures of every view, light, dark and on a phone, in test-results/. With PICTURES=1, also those of docs/web.md.

import { fileURLToPath } from "node:url";
import { type Demo, expect, expectAccessible, settled, test } from "./fixtures";

const LOOKS = {
  light: { colorScheme: "light", width: 1360 },
  dark: { colorScheme: "dark", width: 1360 },
  phone: { colorScheme: "light", width: 360 },
} as const;

async function views(demo: Demo): Promise<Record<string, string>> {
  const q =
    '{ name = "INSERT shop.orders" && status = error } || { trace:rootName = "POST /checkout" && name = "INSERT shop.payments" && status = error }';
  const find = async (q: string) =>
    (await demo.server.api<{ traces: { traceID: string }[] }>("search", { q })).traces[0];
  const trace = (await find(q)) ?? (await find("{ status = error }"));
  return {
    home: `?${demo.times}`,
    search: `search?${demo.times}&order=slowest&q={ resource.service.name = "checkout" }`,
    trace: `trace/${trace?.traceID}`,
    compare: `compare?${demo.times}`,
    services: `services?${demo.times}`,
    status: "status",
  };
}

for (const [look, { colorScheme, width }] of Object.entries(LOOKS)) {
  test(`every view is whole and legible: ${look}`, async ({ page, demo }) => {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 680 });
    for (const [name, address] of Object.entries(await views(demo))) {
      await page.goto(`${demo.server.url}/${address}`);
      await expect(page.locator("main :is(table, [role=treegrid], ul, ol)").first()).toBeVisible();
      // The tests of each view ask axe about the light look.
      await (look === "light" ? settled(page) : expectAccessible(page));
      await page.screenshot({ path: test.info().outputPath(`${name}.png`) });
      if (process.env.PICTURES && look === "light" && ["search", "trace"].includes(name)) {
        await page.screenshot({
          path: fileURLToPath(new URL(`../../../../docs/pictures/${name}.png`, import.meta.url)),
        });
      }
    }
  });
}

test("the switch overrides the system's look, and is remembered", async ({ page, plain }) => {
  await page.goto(`${plain.url}/login`);
  await page.getByRole("button", { name: "Dark" }).click();
  await page.reload();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(18, 19, 22)");
  await page.getByRole("button", { name: "Light" }).click();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(255, 255, 255)");
});
