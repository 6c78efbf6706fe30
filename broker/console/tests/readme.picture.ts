// `make screenshot` captures the README image from `make example-fleet`. The charts take five minutes to fill.

import { join } from "node:path";
import { ROOT } from "./support/cluster";
import { expect, test, withCluster } from "./support/test";

const cluster = withCluster((cluster) => cluster.startExample());

test("the overview", async ({ page }) => {
  test.setTimeout(600_000);
  const first = async () =>
    (await cluster().post("/v1/metrics/history", { range_seconds: 300 })).series.connections[0] ?? 0;
  await expect.poll(first, { timeout: 540_000 }).toBeGreaterThan(200);
  await page.setViewportSize({ width: 1440, height: 940 });
  await cluster().post("/v1/accounts", { name: "on-call", role: "administrator", password: "only for a picture" });
  await page.goto(cluster().url());
  await page.getByLabel("Name").fill("on-call");
  await page.getByLabel("Password").fill("only for a picture");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("figure", { name: "Messages" })).toBeVisible();
  await page.screenshot({ path: join(ROOT, "docs/console.png") });
});
