// Tests the empty state of every screen on a new cluster.

import { gzipSync } from "node:zlib";
import { expect, expectAccessible, expectUsable, test, withCluster } from "./support/test";

const cluster = withCluster((cluster) => cluster.start());

const SCREENS = {
  "/": "Connect a device",
  "/clients": "No sessions",
  "/clients/devices": "No device has connected yet",
  "/clients/senders": "No client is publishing",
  "/clients/connect": "Name the device",
  "/runbook?section=mqttrule": "MqttSink, MqttRule and MqttBridge",
  "/clients/timeline": "No events",
  "/clients/flapping": "No flapping clients",
  "/clients/bans": "No banned clients",
  "/client?id=nobody": "no such client ID or username",
  "/topics": "No live traffic",
  "/topics/messages": "Enter a topic filter to see messages",
  "/topics/retained": "No retained messages",
  "/topics/delayed": "No delayed messages",
  "/topics/subscriptions": "No subscriptions",
  "/topics/groups": "No shared subscriptions",
  "/streams": "No streams",
  "/stream?name=none": "No such stream",
  "/trace": "Enter a client ID or a topic",
  "/explain": "Describe a message",
  "/rights/users": "No users yet",
  "/rights/groups": "No groups yet",
  "/rights/roles": "No roles yet",
  "/rights/check": "Enter a username and a topic",
  "/schemas": "No schemas",
  "/schemas/try": "temperature is above the maximum of 200",
  "/rules": "No rules, sinks or bridges",
  "/integration?name=none": "No such rule",
  "/extensions": "No extensions",
  "/certificates?role=client": "No certificates",
  "/certificates/revoked": "No revoked certificates",
  "/audit?search=nobody": "No entries",
  "/access": "No accounts",
  "/nowhere": "This page does not exist",
};

for (const [view, advice] of Object.entries(SCREENS)) {
  test(`the empty view ${view} shows guidance`, async ({ page }) => {
    await cluster().open(page, view);
    await expect(page.getByText(advice)).toBeVisible();
    await expectUsable(page, `empty${view}`);
  });
}

test("the login link from `local up` works once and is removed from the address bar", async ({ page, browser }) => {
  await expect.poll(() => cluster().printed()).toMatch(/console +http/);
  const link = /console +(http\S+)/.exec(cluster().printed())?.[1] ?? "";
  await page.goto(link);
  await expect(page.getByRole("heading", { name: "Overview" })).toBeVisible();
  expect(page.url()).not.toContain("link");
  const other = await browser.newPage();
  await other.goto(link);
  await expect(other.getByRole("alert")).toContainText("link");
  await expect(other.getByText("There is no default password")).toBeVisible();
  await expectUsable(other, "login");
  await other.close();
});

test("the initial page is at most 80 KB gzipped and loads only from the broker", async ({ page }) => {
  const files = new Map<string, Promise<Buffer>>();
  page.on("response", (response) => response.url().includes("/v1/") || files.set(response.url(), response.body()));
  await cluster().open(page, "/");
  await expect(page.getByRole("figure", { name: "Messages" })).toBeVisible();
  expect([...files.keys()].filter((url) => !url.startsWith(cluster().url()))).toEqual([]);
  const bytes = (await Promise.all(files.values())).reduce((sum, body) => sum + gzipSync(body).length, 0);
  console.log(`the first page has ${bytes} bytes gzipped`);
  expect(bytes).toBeGreaterThan(20_000);
  expect(bytes).toBeLessThanOrEqual(80_000);
});

test("search and dialogs work by keyboard, and closing a dialog restores focus", async ({ page }) => {
  await cluster().open(page, "/rights/users");
  await expect(page.getByText("No users yet")).toBeVisible();
  await page.keyboard.press("/");
  await page.keyboard.type("pump/7");
  await expect(page).toHaveURL(/search=pump%2F7$/);
  await expect(page.getByText("No matching users")).toBeVisible();
  await page.keyboard.press("Tab");
  await expect(page.getByRole("button", { name: "Export" })).toBeFocused();
  await page.keyboard.press("Tab");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog").getByLabel("Name", { exact: true })).toBeFocused();
  await expectAccessible(page);
  await page.keyboard.press("Escape");
  await expect(page.getByRole("button", { name: "Add a user" })).toBeFocused();
});
