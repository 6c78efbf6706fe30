// Tests broker failures while the console is open.

import type { Page } from "@playwright/test";
import { button, card, expect, expectUsable, repeatUntil, row, submitDialog, test, withCluster } from "./support/test";

const cluster = withCluster(async (cluster) => {
  await cluster.start();
  await cluster.addUser();
});

test.afterEach(async () => {
  cluster().heal();
  await expect(() => cluster().operator("local", "status", "--wait", "5s")).toPass({ timeout: 180_000 });
});

function outage(page: Page) {
  return card(page, "Cluster health");
}

/** `status` fails unless the cluster is healthy. */
async function expectVerdict(verdict: string): Promise<void> {
  const status = () =>
    cluster()
      .operator("ctl", "status")
      .catch((error: { stdout: string }) => error.stdout);
  await expect.poll(status).toContain(`fleet is ${verdict}`);
}

test("reports a failed broker while a trace continues", async ({ page }) => {
  await cluster().open(page, "/trace?topic=after/%23");
  await expect(page.getByText("Live", { exact: true })).toBeVisible();
  cluster().kill("fleet-2");
  await expect(page.getByText("fleet-2 did not respond")).toBeVisible();
  const survivor = await cluster().connect("survivor", {}, 1);
  await repeatUntil(() => survivor.publishAsync("after/death", ""), row(page, "after/death"));
  await expect(outage(page)).toContainText("The cluster is degraded. Broker fleet-2 is not responding.");
  await outage(page).getByRole("link", { name: "See 1 problem" }).click();
  await expect(page.getByRole("banner")).toContainText("Degraded");
  await expectVerdict("Degraded");
  await expect(page.getByRole("listitem").filter({ hasText: /fleet-2 is not responding.*Next:/s })).toBeVisible();
  await expect(row(page, "fleet-2")).toContainText("Unreachable");
  await expect(page.getByText("These charts are incomplete. They omit fleet-2")).toBeVisible();
  await expectUsable(page, "fault-broker");
  cluster().heal();
  await expect(page.getByText("The cluster is healthy")).toBeVisible();
  await expect(outage(page)).toBeHidden();
});

test("keeps its data when the serving broker fails, and metrics history survives the restart", async ({ page }) => {
  const sampled = async () => {
    const { times, series } = await cluster().post("/v1/metrics/history", { range_seconds: 900, broker: "fleet-0" });
    return times.filter((_, at) => series.connections[at] !== null);
  };
  await expect.poll(async () => (await sampled()).length).toBeGreaterThan(1);
  await cluster().open(page, "/rights/users");
  await expect(row(page, "device")).toBeVisible();
  cluster().kill("fleet-0");
  await expect(page.getByRole("main").getByRole("alert")).toContainText(
    "is not responding. Showing the last data received",
  );
  await expect(outage(page)).toContainText("The cluster is unreachable");
  await expect(page.getByRole("banner")).toContainText("Unreachable");
  await expect(row(page, "device")).toBeVisible();
  await expectUsable(page, "fault-own");
  const diedAt = Date.now() / 1000;
  cluster().heal();
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(row(page, "device")).toBeVisible();
  expect((await sampled())[0]).toBeLessThan(diedAt);
});

test("login and reads work without a quorum, and writes report why they fail", async ({ page }) => {
  cluster().kill("fleet-1", "fleet-2");
  await cluster().open(page, "/");
  await expect(page.getByRole("banner")).toContainText("Down");
  await expectVerdict("Down");
  await expect(card(page, "1 problem")).toContainText(
    /no quorum.*All clients are disconnected.*fleet-1 is not responding/s,
  );
  await expect(row(page, "fleet-0")).toContainText(/No quorum\s*Voter/);
  await expectUsable(page, "fault-quorum");
  await page.getByRole("link", { name: "Runbook" }).first().click();
  await expect(row(card(page, "QuorumHealthy"), "NoLeader")).toBeVisible();
  expect(await cluster().operator("ctl", "console", "--print")).toContain("link=");
  await page.goto(`${cluster().url()}#/rights/record?kind=user&name=device`);
  await button(page, "Edit user").click();
  await page.getByLabel("Description").fill("kept");
  await button(page, "Save").click();
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText(/leader|quorum/);
  cluster().heal();
  await expect(page.getByRole("banner")).toContainText("Healthy");
  await submitDialog(page, "Save");
  await expect(page.getByText("kept")).toBeVisible();
});

test("an outage is at the top of every page, and no device counts as connected", async ({ page }) => {
  await cluster().connect("stranded", {}, 1);
  await expect
    .poll(async () => (await cluster().post("/v1/devices/list", { search: "stranded" })).devices)
    .toHaveLength(1);
  cluster().kill("fleet-1", "fleet-2");
  await cluster().open(page, "/");
  await page.setViewportSize({ width: 390, height: 500 });
  await expect(outage(page)).toBeVisible();
  for (const section of await page.getByRole("navigation", { name: "Sections" }).getByRole("link").all()) {
    await section.click();
    await page.evaluate(() => scrollTo(0, document.body.scrollHeight));
    await expect(outage(page).getByRole("alert")).toContainText(/cluster is down.*no quorum.*Clients are disconnected/);
    await expect(outage(page)).toBeInViewport({ ratio: 1 });
  }
  await expect(page).toHaveTitle(/^Down · Console users/);
  await page.goto(`${cluster().url()}#/clients/devices`);
  await expect(row(page, "stranded")).toContainText("Unknown");
  await expectUsable(page, "fault-devices");
  await page.getByRole("link", { name: "stranded" }).click();
  await expect(card(page, "Diagnosis")).toContainText("Its state is unknown");
  await expectUsable(page, "fault-device");
});
