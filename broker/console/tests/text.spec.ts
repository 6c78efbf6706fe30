// Tests that client-supplied text is escaped in pages and downloads.

import { readFileSync } from "node:fs";
import type { Page } from "@playwright/test";
import { retried } from "./support/cluster";
import { button, expect, expectNoSideScroll, repeatUntil, row, test, withCluster } from "./support/test";

const MARKUP = '<img src=x onerror="alert(1)"><script>alert(2)<\\script>';
const FORMULA = '=HYPERLINK("x","y"),1';
const LONG = "W".repeat(65_535);
const BACKWARDS = "pump\u202egpj.exe";
const NOT_UTF8 = Buffer.from([0x3c, 0x62, 0x3e, 0xff, 0xfe, 0x00]);
const NAMES = [MARKUP, FORMULA, LONG, BACKWARDS];

const cluster = withCluster(async (cluster) => {
  await cluster.start();
  await cluster.addUser();
  for (const [at, name] of NAMES.entries()) {
    const client = await cluster.connect(name, {}, at % 3);
    const topic = name.slice(0, 1000);
    await client.subscribeAsync(topic);
    await client.publishAsync(topic, name, { qos: 1, retain: true });
    await retried(() =>
      expect(cluster.tryToConnect(`refused-${at}`, { username: name })).rejects.toThrow(/password|authorized/i),
    );
  }
});

function view(path: string, params: Record<string, string> = {}): string {
  return `${path}?${new URLSearchParams(params)}`;
}

async function expectOnlyText(page: Page, text: string): Promise<void> {
  await expect(page.getByRole("main")).toContainText(text.slice(0, 40).replace("\u202e", "\\u{202e}"));
  await expect(page.getByRole("main").locator("img, script")).toHaveCount(0);
  await expectNoSideScroll(page);
}

async function downloaded(page: Page, name: string): Promise<Buffer> {
  const [download] = await Promise.all([page.waitForEvent("download"), button(page, name).click()]);
  return readFileSync(await download.path());
}

test("lists show markup, formulas, bidirectional controls and 65,535 characters as text", async ({ page }) => {
  for (const path of ["/clients", "/clients/timeline", "/topics/retained", "/topics/subscriptions"]) {
    await cluster().open(page, path);
    for (const name of NAMES) await expectOnlyText(page, name);
  }
});

test("client pages and message dialogs render untrusted input as text", async ({ page }) => {
  for (const name of NAMES) {
    await cluster().open(page, "/clients");
    await page.getByRole("link", { name: name.slice(0, 4) }).click();
    await expect(button(page, "Disconnect")).toBeVisible();
    await expectOnlyText(page, name);
    await page.goto(`${cluster().url()}#${view("/topics/retained", { open: name.slice(0, 1000) })}`);
    await expect(page.getByLabel("Payload", { exact: true })).toContainText(name.slice(0, 4));
    await expectOnlyText(page, name);
  }
});

test("live views render untrusted input as text", async ({ page }) => {
  const client = await cluster().connect(`${MARKUP}2`);
  for (const live of [
    view("/topics"),
    view("/topics/messages", { filter: "#" }),
    view("/trace", { topic: "#", payloads: "on" }),
  ]) {
    await cluster().open(page, live);
    await repeatUntil(() => client.publishAsync(MARKUP, MARKUP, { qos: 1 }), row(page, "onerror"));
    await expectOnlyText(page, MARKUP);
  }
});

test("a payload that is not UTF-8 is shown as hex, and downloaded as it is", async ({ page }) => {
  await cluster().retain(await cluster().connect("binary"), "binary", NOT_UTF8);
  await cluster().open(page, "/topics/retained?open=binary");
  await expect(page.getByRole("dialog")).toContainText(/not UTF-8.*3c 62 3e ff fe 00/s);
  expect(await downloaded(page, "Download")).toEqual(NOT_UTF8);
});

test("names that differ only in an invisible character, or at their end, look different", async ({ page }) => {
  await cluster().connect("twin\u2060-1");
  await cluster().connect(`twin/${"site/".repeat(20)}charger-07`);
  await page.setViewportSize({ width: 390, height: 844 });
  await cluster().open(page, "/clients?search=TWIN");
  await expect(row(page, "twin\\u{2060}-1")).toBeVisible();
  await expect(row(page, "twin/site").locator("bdi").first()).toHaveAttribute("data-tail", /charger-07$/);
});

test("CSV exports escape spreadsheet formulas", async ({ page }) => {
  const cell = `"'=HYPERLINK(""x"",""y""),1"`;
  await cluster().open(page, "/clients");
  await expect(row(page, FORMULA)).toBeVisible();
  const clients = String(await downloaded(page, "Export"));
  expect(clients).toContain(`\r\n${cell},"device",true,`);
  expect(clients).toContain(`"${LONG}"`);
  await page.goto(`${cluster().url()}#/audit`);
  await expect(row(page, FORMULA)).toBeVisible();
  const audit = String(await downloaded(page, "Export"));
  expect(audit).toContain(cell);
  expect(audit).toMatch(/\r\n1,"20\d\d-\d\d-\d\dT[\d:.]+Z",/);
});
