// Pictures of every view, light, dark and on a phone, in test-results/. With PICTURES=1, also those of docs/web.md.

import { fileURLToPath } from "node:url";
import { type Demo, expect, expectAccessible, settled, test } from "./fixtures";

/** The tests of each view ask axe about the light look; these are its rules whose outcome a look can change. */
const LOOKS: Record<string, { colorScheme: "light" | "dark"; width: number; rules: string[] }> = {
  light: { colorScheme: "light", width: 1360, rules: [] },
  dark: { colorScheme: "dark", width: 1360, rules: ["color-contrast", "link-in-text-block"] },
  phone: {
    colorScheme: "light",
    width: 360,
    rules: ["scrollable-region-focusable", "aria-required-children", "link-name"],
  },
};

async function views(demo: Demo): Promise<Record<string, string>> {
  const q = '{ name =~ "INSERT shop.(orders|shipments|payments)" && status = error }';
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

test("every view is whole and legible: light, dark, and on a phone", async ({ page, demo }) => {
  test.slow();
  for (const [name, address] of Object.entries(await views(demo))) {
    await page.goto(`${demo.server.url}/${address}`);
    await expect(page.locator("main :is(table, [role=treegrid], ul, ol)").first()).toBeVisible();
    await expect(page.locator(".cm-editor")).toBeVisible();
    for (const [look, { colorScheme, width, rules }] of Object.entries(LOOKS)) {
      await page.emulateMedia({ colorScheme });
      await page.setViewportSize({ width, height: 680 });
      await settled(page);
      await page.screenshot({ path: test.info().outputPath(`${name}-${look}.png`) });
      if (rules.length > 0) await expectAccessible(page, rules);
      if (process.env.PICTURES && look === "light" && ["search", "trace"].includes(name)) {
        await page.screenshot({
          path: fileURLToPath(new URL(`../../../../docs/pictures/${name}.png`, import.meta.url)),
        });
      }
    }
  }
});

test("the switch overrides the system's look, and is remembered", async ({ page, plain }) => {
  await page.goto(`${plain.url}/login`);
  await page.getByRole("button", { name: "Dark" }).click();
  await page.reload();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(18, 19, 22)");
  await page.getByRole("button", { name: "Light" }).click();
  await expect(page.locator("body")).toHaveCSS("background-color", "rgb(255, 255, 255)");
});
