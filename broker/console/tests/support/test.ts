// Shared fixtures and helpers for the browser tests.

import { test as base, expect, type Locator, type Page } from "@playwright/test";
import axe from "axe-core";
import { Cluster, retried } from "./cluster";

export { expect };

/** A test also fails on an uncaught error, a breach of the Content-Security-Policy, or a script's alert. */
export const test = base.extend({
  page: async ({ page }, use) => {
    const faults: string[] = [];
    page.on("pageerror", (error) => faults.push(error.stack ?? error.message));
    page.on("console", (message) => /Content.Security.Policy/.test(message.text()) && faults.push(message.text()));
    page.on("dialog", (dialog) => faults.push(`alert: ${dialog.message()}`) && dialog.dismiss());
    await use(page);
    expect(faults).toEqual([]);
  },
});

/** Shares one cluster between a file's tests. The cluster is available after `beforeAll`. */
export function withCluster(start: (cluster: Cluster) => Promise<void>): () => Cluster {
  let cluster: Cluster;
  test.beforeAll(async () => {
    cluster = new Cluster();
    await start(cluster);
  });
  test.afterAll(() => cluster.stop());
  return () => cluster;
}

export function row(within: Page | Locator, text: string | RegExp): Locator {
  return within.getByRole("row").filter({ hasText: text }).first();
}

export function card(page: Page, title: string): Locator {
  return page.getByRole("region", { name: title, exact: true });
}

export function button(within: Page | Locator, name: string): Locator {
  return within.getByRole("button", { name, exact: true });
}

/** Repeats a step until its result is visible, because a live view misses events before capture starts. */
export function repeatUntil(step: () => Promise<unknown>, shown: Locator): Promise<void> {
  return retried(async () => {
    await step();
    await expect(shown).toBeVisible({ timeout: 2000 });
  });
}

/** Fills in the open dialog's fields by label and submits it. */
export async function submitDialog(page: Page, submit: string, fields: Record<string, string> = {}): Promise<void> {
  const dialog = page.getByRole("dialog");
  for (const [label, text] of Object.entries(fields)) await dialog.getByLabel(label, { exact: true }).fill(text);
  await button(dialog, submit).click();
  await expect(dialog).toBeHidden();
}

/** Clears the editor first: typing over highlighted text makes Chromium copy an inline style, which violates the CSP. */
export async function rewrite(page: Page, editor: string, text: string): Promise<void> {
  await page.getByRole("textbox", { name: editor }).click();
  await page.keyboard.press("ControlOrMeta+a");
  await page.keyboard.press("Backspace");
  await page.keyboard.insertText(text);
}

export async function expectAccessible(page: Page): Promise<void> {
  await page.evaluate(axe.source);
  const { violations } = await page.evaluate(() => (window as unknown as { axe: typeof axe }).axe.run());
  expect(violations.flatMap(({ help, nodes }) => nodes.slice(0, 3).map(({ html }) => `${help}: ${html}`))).toEqual([]);
}

export async function expectNoSideScroll(page: Page): Promise<void> {
  const excess = () => page.evaluate(() => document.documentElement.scrollWidth - document.documentElement.clientWidth);
  await expect.poll(excess).toBe(0);
}

/** Checks a view on desktop (light) and mobile (dark). Saves screenshots in the `SCREENSHOTS` directory, if set. */
export async function expectUsable(page: Page, name: string): Promise<void> {
  await expect(page.getByLabel("Loading")).toHaveCount(0);
  const looks = [
    { colorScheme: "light", width: 1440, height: 900 },
    { colorScheme: "dark", width: 390, height: 844 },
  ] as const;
  for (const { colorScheme, width, height } of looks) {
    await page.setViewportSize({ width, height });
    await page.emulateMedia({ colorScheme });
    await expect(page.locator("html")).toHaveAttribute("data-theme", colorScheme);
    await expectNoSideScroll(page);
    const folder = process.env.SCREENSHOTS;
    if (folder)
      await page.screenshot({ path: `${folder}/${name.replace(/\W+/g, "-").slice(0, 60)}-${colorScheme}.png` });
    await expectAccessible(page);
  }
}
