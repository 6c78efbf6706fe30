// Follows "Connect a device" on a new cluster, by running the commands that it shows.

import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Page } from "@playwright/test";
import { manifest } from "./support/cluster";
import { button, card, expect, expectUsable, repeatUntil, test, withCluster } from "./support/test";

const PUMPS = {
  subjects: [{ users: { matchLabels: { kind: "pump" } } }],
  rules: [{ effect: "Allow", actions: ["Publish"], topics: ["fleet/%u/telemetry/#"] }],
};

const cluster = withCluster(async (cluster) => {
  await cluster.start({ listeners: [{ name: "tls", port: 28883, protocol: "mqtts" }] });
  writeFileSync(join(cluster.folder, "manifests/acl.yaml"), manifest("MqttAcl", "pumps", PUMPS));
});

async function publishAsShown(page: Page, topic: string, before = ""): Promise<void> {
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Download ca.crt").click()]);
  await download.saveAs(join(cluster().folder, "ca.crt"));
  const run = async () => {
    const command = await page.getByRole("group", { name: "Command" }).innerText();
    await promisify(execFile)("sh", ["-c", before + command], { cwd: cluster().folder });
  };
  await repeatUntil(run, card(page, "3. Watch the message arrive").filter({ hasText: `has published to ${topic}` }));
}

test("leads from the overview to a first message, also for a name that a shell would interpret", async ({ page }) => {
  await cluster().open(page, "/");
  await page.getByRole("link", { name: "Connect a device" }).click();
  await page.getByLabel("Device name").fill("it's $HOME");
  await button(page, "Create user").click();
  await publishAsShown(page, "devices/it's $HOME/test");
  await expect(page.getByRole("main").locator(".primary")).toHaveText(["Copy command"]);
  await page.getByLabel("Host").fill("mqtt.example.com");
  await expect(page.getByRole("group", { name: "Command" })).toContainText("-h mqtt.example.com ");
  await expectUsable(page, "connect-password");
});

test("gives a viewer a manifest that works", async ({ page }) => {
  await cluster().open(page, "/clients/connect", "viewer");
  await page.getByLabel("Device name").fill("pump-17");
  await button(page, "Show manifest").click();
  writeFileSync(
    join(cluster().folder, "manifests/pump.yaml"),
    await page.getByRole("group", { name: "Manifest" }).innerText(),
  );
  const inLocalMode = (await page.getByRole("group", { name: "Password" }).innerText()).split("\n").at(-1);
  await publishAsShown(page, "devices/pump-17/test", `DUNLIN_STATE=state; ${inLocalMode}; `);
  await expectUsable(page, "connect-manifest");
});

test("is in view on a phone, and offers an existing MqttAcl", async ({ page }) => {
  await page.setViewportSize({ width: 390, height: 844 });
  await expect
    .poll(async () => JSON.stringify(await cluster().post("/v1/rights/list", { kind: "role" })))
    .toContain("pumps");
  await cluster().open(page, "/clients", "viewer");
  const start = page.getByRole("link", { name: "Connect a device" });
  await expect(start).toBeInViewport({ ratio: 1 });
  await start.click();
  await page.getByLabel("Device name").fill("pump-18");
  await page.getByLabel("Permissions", { exact: true }).selectOption({ label: "MqttAcl pumps" });
  await button(page, "Show manifest").click();
  const shown = (name: string) => page.getByRole("group", { name }).innerText();
  const acl = ["apiVersion: mqtt.dunlin.io/v1alpha1", "kind: MqttAcl", "metadata: {name: pumps}", "spec:"].concat(
    "  clusterRef: {name: fleet}",
    `  rules: ${JSON.stringify(PUMPS.rules)}`,
    "  subjects:",
  );
  writeFileSync(
    join(cluster().folder, "manifests/acl.yaml"),
    `${acl.join("\n")}\n    ${await shown("Subject")}\n---\n${await shown("Manifest")}`,
  );
  const inLocalMode = (await shown("Password")).split("\n").at(-1);
  await publishAsShown(page, "fleet/pump-18/telemetry/test", `DUNLIN_STATE=state; ${inLocalMode}; `);
  await expectUsable(page, "connect-acl");
});

test("devices that are locked out are listed, and the cluster stays healthy", async ({ page }) => {
  await cluster().open(page, "/");
  const { port } = (await (await page.request.get(`${cluster().url()}v1/listeners`)).json()).listeners[0];
  const login = [
    "-h",
    "localhost",
    "-p",
    String(port),
    "--cafile",
    "ca.crt",
    "-i",
    "locked",
    "-u",
    "pump-17",
    "-P",
    "wrong",
  ];
  await expect(
    promisify(execFile)("mosquitto_pub", [...login, "-t", "t", "-n"], { cwd: cluster().folder }),
  ).rejects.toThrow();
  await expect(card(page, "Devices that need attention")).toContainText(/locked\s*Connection rejected.*password/);
  await expect(page.getByRole("banner")).toContainText("Healthy");
});
