// Runs the example page against the `wss` listener that "Connect a device" documents.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, test } from "@playwright/test";
import { Cluster, ROOT } from "./support/cluster";

const cluster = new Cluster();
test.afterAll(() => cluster.stop());

test("the example page receives a message through the documented listener", async ({ page }) => {
  const manual = readFileSync(join(ROOT, "docs/start/connect.md"), "utf8");
  const fields = manual.match(/\{(name: web, .*)\}/)?.[1]?.split(", ") ?? [];
  const web = { ...Object.fromEntries(fields.map((field) => field.split(": "))), port: 28084 };
  const plain = { name: "plain", port: 21883, protocol: "mqtt", acknowledgePlaintext: true };
  await cluster.start({ listeners: [plain, web] });
  await cluster.addUser();
  const status = JSON.parse(await cluster.operator("local", "get", "mqttcluster", "fleet", "-o", "json")).status;

  await page.route("**/mqtt.min.js", (route) =>
    route.fulfill({ path: join(ROOT, "broker/console/node_modules/mqtt/dist/mqtt.min.js") }),
  );
  await page.goto(pathToFileURL(join(ROOT, "examples/browser/index.html")).href);
  const device = await cluster.connect("device");
  await page.getByLabel("URL").fill(`wss://${status.endpoints.at(-1).address}`);
  await page.getByLabel("Username").fill("device");
  await page.getByLabel("Password").fill("secret");
  await page.getByRole("button", { name: "Subscribe" }).click();
  await expect(page.getByRole("log")).toContainText("subscribed to");
  await device.publishAsync("fleet/pump-17/commands/stop", "<b>now</b>", { qos: 1 });
  await expect(page.getByRole("log")).toContainText("fleet/pump-17/commands/stop: <b>now</b>");
});
