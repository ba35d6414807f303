// Queries that are too long for a URL.

import { expect, settled, test } from "./fixtures";

const QUERY_BYTES_MAX = 128 * 1024;

/** The address of a search by a query of about this length. Most of its bytes need percent-encoding. */
function address(bytes: number, times: string): string {
  const q = `{ resource.service.name = "checkout" && name != "${"/".repeat(bytes)}" }`;
  return `search#?${new URLSearchParams({ q })}&${times}`;
}

test("a long query finds traces, also after a reload", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/${address(QUERY_BYTES_MAX - 1000, demo.times)}`);
  await expect(page.locator(".results .service-name").first()).toHaveText("checkout");
  await page.getByRole("link", { name: "Slowest", exact: true }).click();

  await page.reload();
  await expect(page.locator(".results .service-name").first()).toHaveText("checkout");
  await settled(page);
  await expect(page.locator('[data-state="error"]')).toHaveCount(0);
});

test("a query beyond the limit is told so", async ({ page, demo }) => {
  await page.goto(`${demo.server.url}/${address(QUERY_BYTES_MAX, demo.times)}`);
  await expect(page.getByText(String(QUERY_BYTES_MAX)).first()).toBeVisible();
});
