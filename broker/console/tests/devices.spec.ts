// Tests the device list, and a device's diagnosis before and after its problem is fixed.

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { manifest, retried } from "./support/cluster";
import { button, card, expect, expectUsable, repeatUntil, row, test, withCluster } from "./support/test";

const cluster = withCluster(async (cluster) => {
  const rules = [{ effect: "Deny", actions: ["Publish"], topics: ["secret/#"] }];
  await cluster.start(
    {},
    manifest("MqttAcl", "secrets", { subjects: [{ user: "agent" }], rules }) +
      manifest("MqttUser", "agent", { authentication: { password: {} } }),
  );
  await cluster.addUser();
});

test("an offline clean session's page has the diagnosis, state, user, permissions and denied publish", async ({
  page,
}) => {
  const password = readFileSync(join(cluster().folder, "state/secrets/agent-mqtt/password"));
  const client = await cluster().connect("spy", { username: "agent", password }, 1);
  await expect(client.publishAsync("secret/plans", "", { qos: 1 })).rejects.toThrow(/Not authorized/);
  await client.endAsync();
  await cluster().open(page, "/client?id=spy", "viewer");
  const diagnosis = card(page, "Diagnosis");
  await expect(diagnosis.getByRole("heading")).toHaveText(/^[^:]*not authorised to publish[^:]*$/);
  await expect(diagnosis).toContainText(/Topic\s*secret\/plans\s*Rule.*MqttAcl default\/secrets.*Next step/s);
  await expect(diagnosis).not.toContainText("publishClientSend");
  await expect(card(page, "Device")).toContainText(/State\s*Offline.*User\s*agent/s);
  await expect(row(card(page, "Effective permissions"), "secret/#")).toContainText("deny");
  await expect(row(card(page, "Timeline"), "Publish denied")).toContainText("secret/plans");
  await expectUsable(page, "device-offline");
  await diagnosis.getByRole("link", { name: "Check this topic" }).click();
  await expect(page.getByRole("alert")).toContainText("Denied");
});

test("a refusal is current, in the list and the export, until the same operation succeeds", async ({ page }) => {
  const setAllowed = (allow: boolean) =>
    cluster().post("/v1/rights/roles", { role: { name: "meters", acls: [{ action: "publish", topic: "#", allow }] } });
  await setAllowed(false);
  await cluster().post("/v1/rights/users", {
    user: { name: "meter", roles: [{ name: "meters" }] },
    password: { set: "secret" },
  });
  const client = await cluster().connect("meter-1", { username: "meter" }, 2);
  await (await cluster().connect("reader")).subscribeAsync("readings/#");
  const publish = () => client.publishAsync("readings/1", "", { qos: 1 });
  await expect(publish()).rejects.toThrow(/Not authorized/);
  await cluster().open(page, "/clients/devices");
  await expect(row(page, "meter-1")).toContainText("Current Publish denied: readings/1");
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, "Export").click()]);
  expect(readFileSync(await download.path(), "utf8")).toMatch(/"meter-1",.*"readings\/1",".*meters.*",true/);
  await setAllowed(true);
  await repeatUntil(publish, row(page, /meter-1.*Resolved Publish denied/));
  await expectUsable(page, "device-list");
  await page.goto(`${cluster().url()}#/client?id=meter`);
  await expect(card(page, "Diagnosis")).toContainText("nothing was refused");
  await expect(row(card(page, "Devices of this user"), "meter-1")).toBeVisible();
  await expectUsable(page, "device-user");
});

test("filters online devices, and sorts the longest silence first", async ({ page }) => {
  await (await cluster().connect("pump-c")).endAsync();
  const busy = await cluster().connect("pump-a", {}, 1);
  await cluster().connect("pump-b", {}, 2);
  await retried(() => busy.publishAsync("flow", "", { qos: 1 }));
  await cluster().open(page, "/clients/devices?search=pump-");
  await expect(page.getByRole("row")).toHaveText([/Client/, /pump-a/, /pump-b/, /pump-c/]);
  await button(page, "Online").click();
  await button(page, "Last published").click();
  await expect(page.getByRole("row")).toHaveText([/Client/, /pump-b/, /pump-a/]);
});

test("a rejected connection shows its reason, and needs attention only until the device connects", async ({ page }) => {
  await (await cluster().connect("forgetful")).endAsync();
  await cluster().open(page, "/clients/devices");
  await expect(row(page, "forgetful")).toContainText("Offline");
  for (const id of ["forgetful", "stranger"])
    await expect(cluster().tryToConnect(id, { password: "wrong" })).rejects.toThrow();
  await expect(row(page, "forgetful")).toContainText(/Connection rejected: .*password/);
  await page.getByRole("link", { name: "Overview" }).click();
  const attention = card(page, "Devices that need attention");
  await expect(attention).toContainText("forgetful");
  await cluster().connect("forgetful");
  await expect(attention).not.toContainText("forgetful");
  await expect(attention).toContainText("stranger");
});

test("a device that only pings counts as silent, but not as unseen", async ({ page }) => {
  await cluster().open(page, "/clients/devices");
  for (const [label, condition] of [
    ["Silent for a day", "not_published_for_seconds"],
    ["Not seen for a day", "not_seen_for_seconds"],
  ] as const) {
    const query = page.waitForRequest((it) => it.url().endsWith("/devices/list") && condition in it.postDataJSON());
    await button(page, label).click();
    expect((await query).postDataJSON()[condition]).toBe(86_400);
  }
});
