// Tests every screen, including diagnostics, with data from `make example-fleet`.

import { retried } from "./support/cluster";
import {
  button,
  card,
  expect,
  expectUsable,
  repeatUntil,
  rewrite,
  row,
  submitDialog,
  test,
  withCluster,
} from "./support/test";

const cluster = withCluster((cluster) => cluster.startExample());

const FRIDGE = "sites/lyon/fridge/fridge-lyon-05/telemetry";

/** Maps each view to text that appears only when the fleet's data is loaded. */
const SCREENS: Record<string, string | RegExp> = {
  "/": /The cluster is healthy.*warning.*Devices that need attention.*fleet-2\s*Serving/s,
  "/clients/senders?order=bytes": /\d\/s\s*[\d.]+ k?B\/s\s*fleet-/,
  "/clients": /charger-gdansk-01\s*Connected/,
  "/client?id=control-room": /Certificate.*CN=control-room/s,
  "/client?id=cold-chain-archive": /Offline.*the oldest of/s,
  "/client?id=charger-leeds-09": /Refused.*password/s,
  "/client?id=meter-lyon-07": /not authorised to publish.*Next step.*Last seen/s,
  "/clients/devices?only=refused": /meter-lyon-07.*Publish denied/,
  "/clients/timeline?only=refused": /charger-leeds-09\s*Refused/,
  "/clients/flapping": "pump-gdansk-04",
  [`/topics?topic=${FRIDGE}`]: /"temperature_c": \d/,
  "/topics?search=lyon/fridge": /fridge-lyon-05\/telemetry\s*\{/,
  "/topics/messages?filter=sites/lyon/%23": /sites\/lyon\/meter\/.*\{/,
  "/topics/retained": "sites/gdansk/charger/charger-gdansk-01/state",
  "/topics/subscriptions?topic=alerts/x": /cold-chain-archive\s*alerts\/#/,
  "/topics/groups": /3 of 3.*ingest-2/s,
  "/streams": /cold-chain\s*Storing.*of 256 MiB/,
  "/stream?name=cold-chain&tab=groups": /inspection\s*0\s*[1-9]/,
  "/trace?client=meter-lyon-07": /PUBLISH.*refused/,
  [`/explain?user=fridge-lyon-05&topic=${FRIDGE}&payload={"temperature_c":9}`]:
    /may publish.*stream cold-chain.*too-warm.*cold-chain-archive\s*queued/s,
  "/rights/users": /charger-gdansk-01.*operator/,
  "/rights/roles": "MqttAcl",
  "/rights/record?kind=user&name=control-room": /alerts\/#.*kind: MqttUser/s,
  "/rights/check?user=dispatcher&topic=sites/a/b/c/commands": /Allowed:.*MqttAcl/s,
  "/schemas": /meters\s*Enforced.*(voltage_v|time)/s,
  "/schema?name=meters": /meter-porto-12\s*voltage_v is above the maximum of 280.*flagged message/s,
  "/rules": /too-warm\s*rule\s*Running/,
  "/integration?name=too-warm": /SELECT clientid.*\d+ dead letter/s,
  "/rules/try": '{"temperature":91,"clientid":"pump-17"}',
  "/certificates?role=client": "gateway-",
  "/audit?only=refused": "charger-leeds-09",
};

for (const [view, text] of Object.entries(SCREENS)) {
  test(`the view ${view} shows the fleet`, async ({ page }) => {
    await cluster().open(page, view);
    const shown = page.getByRole("main").filter({ hasText: text });
    // The result is a snapshot, which may have been taken before the devices connected.
    if (view.startsWith("/explain")) await repeatUntil(() => button(page, "Explain").click(), shown);
    await expect(shown).toBeVisible({ timeout: 180_000 });
    await expectUsable(page, `fleet${view}`);
  });
}

test("sorts, searches and paginates clients across all brokers", async ({ page }) => {
  await cluster().open(page, "/clients");
  for (const broker of ["fleet-0", "fleet-1", "fleet-2"]) await expect(row(page, broker)).toBeVisible();
  await button(page, "Next").click();
  await expect(row(page, "charger-gdansk-01")).toBeHidden();
  await expect(button(page, "Previous")).toBeEnabled();
  await page.getByRole("row").nth(1).getByRole("link").click();
  await expect(card(page, "Session")).toBeVisible();
  await page.goBack();
  await expect(button(page, "Previous")).toBeEnabled();
  for (const order of ["Queue", "Delay"]) {
    await button(page, order).click();
    await expect(page.getByRole("row").nth(1)).toContainText("Offline");
  }
  await page.getByRole("searchbox").fill("fridge-porto");
  await expect(page.getByRole("row")).toHaveCount(7);
  await page.reload();
  await expect(page.getByRole("searchbox")).toHaveValue("fridge-porto");
  await expect(page.getByRole("columnheader", { name: "Delay" })).toHaveAttribute("aria-sort", "descending");
});

test("the topic tree expands level by level and charts a numeric field", async ({ page }) => {
  await cluster().open(page, "/topics");
  for (const level of FRIDGE.split("/")) await button(page, level).click();
  await button(page, "temperature_c").click();
  await expect(page.getByRole("figure", { name: "temperature_c" })).toContainText(/\d/);
  await button(page, "Hex").click();
  await expect(page.getByLabel("Payload", { exact: true })).toContainText("000000  7b 22");
});

test("edits and validates a rule's SQL and tests it on live traffic", async ({ page }) => {
  await cluster().open(page, "/integration?name=too-warm");
  await page.getByRole("link", { name: "Test SQL" }).click();
  await button(page, "Live traffic").click();
  await expect(row(page, '{"device":"fridge-lyon-05"')).toBeVisible();
  await expectUsable(page, "fleet-live-sql");
  await rewrite(page, "SQL", 'SELECT FROM "a"');
  await expect(page.getByRole("alert")).toContainText("Line 1, column");
});

test("checks a new schema version for compatibility and tests it on live traffic", async ({ page }) => {
  await cluster().open(page, "/schema?name=meters");
  await page.getByRole("link", { name: "Draft new version" }).click();
  await button(page, "Live traffic").click();
  await rewrite(page, "Definition", "type: object\nrequired: [serial]");
  await expect(page.getByRole("alert")).toContainText(/would be refused.*serial/);
  await expect(row(card(page, "Live traffic"), "meter-")).toContainText("serial is");
  await expectUsable(page, "fleet-live-schema");
  await rewrite(page, "Definition", "type: object\nrequired: 7");
  await expect(page.getByRole("alert")).toContainText("Line 2, column");
});

test("infers a schema from live traffic", async ({ page }) => {
  await cluster().open(page, `/schemas/try?on=live&filter=${FRIDGE}`);
  await expect(card(page, "Live traffic")).toContainText("would fail");
  await button(page, "Infer schema").click();
  await expect(page.getByRole("textbox", { name: "Definition" })).toContainText("temperature_c");
  await expect(card(page, "Manifest")).toContainText(/kind: MqttSchema.*fridge-lyon-05.*temperature_c/s);
});

test("a viewer sees validation failures, but flagged payloads require the operator role", async ({ page }) => {
  await cluster().open(page, "/schema?name=meters", "viewer");
  await expect(card(page, "Flagged messages")).toContainText("requires the operator role");
  await expect(card(page, "Recent failures")).toContainText("meter-porto-12");
  await expect(page.getByRole("main")).not.toContainText("230400");
  await cluster().open(page, "/schema?name=meters", "operator");
  await button(page, "Show oldest").click();
  await row(card(page, "Flagged messages"), "meter-porto-12").getByRole("button").click();
  await expect(page.getByLabel("Payload", { exact: true })).toContainText('"voltage_v": 230400');
});

test("dead letters are shown and replayed", async ({ page }) => {
  await cluster().open(page, "/integration?name=too-warm");
  await button(page, "Show oldest").click();
  await button(row(card(page, "Dead letters"), "fridge-porto-02"), "Open").click();
  await expect(page.getByLabel("Payload", { exact: true })).toContainText("E4");
  await expectUsable(page, "fleet-dead-letter");
  await button(page.getByRole("dialog"), "Replay").click();
  await expect(page.getByText("Replayed 1 dead letter.")).toBeVisible();
  await button(row(card(page, "Dead letters"), "fridge-porto-02"), "Open").click();
  await button(page, "Test SQL with it").click();
  await expect(card(page, "Dead letter")).toContainText("compare a string");
  await page.goBack();
  await button(page, "Replay all").click();
  await button(page.getByRole("dialog"), "Replay").click();
  await expect(page.getByText(/Replayed [1-9]\d* dead letter/)).toBeVisible();
});

test("a client with a revoked certificate is refused, and its timeline shows the reason", async ({ page }) => {
  await cluster().open(page, "/client?id=gateway-porto-01");
  await button(card(page, "Certificate"), "Revoke").click();
  await button(page.getByRole("dialog"), "Revoke").click();
  await expect(card(page, "Timeline")).toContainText("revoked");
  await page.goto(`${cluster().url()}#/certificates/revoked`);
  await expect(row(page, "key compromise")).toBeVisible();
});

test("filters a stream by topic and time, and restores the chart from the URL", async ({ page }) => {
  await cluster().open(page, "/streams", "operator");
  await page.getByRole("link", { name: "cold-chain" }).click();
  const messages = card(page, "Messages");
  await page.getByLabel("Topic filter").fill(FRIDGE);
  await repeatUntil(() => button(page, "Show").click(), row(messages, FRIDGE));
  await expect(messages.getByRole("row").filter({ hasNotText: FRIDGE })).toHaveCount(1);
  await page.getByRole("link", { name: "Chart" }).click();
  await button(page, "temperature_c").click();
  await expect(button(page, "temperature_c")).toBeFocused();
  await page.reload();
  await expect(page.getByRole("figure", { name: "payload.temperature_c" })).toContainText(/\d/);
  await expectUsable(page, "fleet-stream-chart");
  await page.getByRole("link", { name: "Messages", exact: true }).click();
  await messages.getByRole("link", { name: FRIDGE }).first().click();
  await expect(page.getByLabel("Payload", { exact: true })).toContainText(/"temperature_c": \d/);
  await page.keyboard.press("Escape");
  await page.getByLabel("Until").fill("2020-01-01 08:30");
  await page.keyboard.press("Enter");
  await expect(messages).toContainText("No messages");
  await expect(page.getByLabel("Until")).toHaveValue("2020-01-01 08:30");
  await page.getByLabel("From", { exact: true }).fill("yesterday");
  await page.keyboard.press("Enter");
  await expect(messages.getByRole("alert")).toContainText("first");
});

test("a stream's first message is on the first screen", async ({ page }) => {
  for (const size of [
    { width: 1440, height: 900 },
    { width: 390, height: 844 },
  ]) {
    await page.setViewportSize(size);
    await cluster().open(page, "/stream?name=cold-chain&follow=on", "operator");
    await expect(row(card(page, "Messages"), "telemetry")).toBeInViewport({ ratio: 0.5 });
  }
  await expectUsable(page, "fleet-stream");
  await button(page, "Time and topic").click();
  await expect(page.getByLabel("Topic filter")).toBeVisible();
});

test("follows a stream, and searches its payloads", async ({ page }) => {
  await cluster().open(page, "/stream?name=cold-chain", "operator");
  const messages = card(page, "Messages");
  await button(page, "Follow").click();
  const newest = messages.getByRole("row").nth(1).locator("time");
  await expect(newest).not.toHaveAttribute("title", (await newest.getAttribute("title")) ?? "");
  await page.getByRole("searchbox").fill('"e4"');
  await expect(messages.getByRole("row").filter({ hasNotText: "fridge-porto-02" })).toHaveCount(1);
  await expect(row(messages, "fridge-porto-02")).toBeVisible();
  await expectUsable(page, "fleet-stream-search");
});

test("an export has every match, not one page", async ({ page }) => {
  await cluster().open(page, "/clients/devices");
  await button(page, "Export").click();
  await expect(page.getByText(/Exported 2\d\d rows\./)).toBeVisible();
});

test("the command and the console agree that faulty devices leave the cluster healthy", async ({ page }) => {
  await cluster().open(page, "/");
  await expect(page.getByText("Schema meters has failures")).toBeVisible();
  await expect(page.getByRole("banner")).toContainText("Healthy");
  await retried(async () => expect(await cluster().operator("ctl", "status")).toContain("fleet is Healthy"));
});

test("each CA is listed once", async ({ page }) => {
  await cluster().open(page, "/certificates?role=authority");
  await expect(row(page, "fleet-0, fleet-1, fleet-2")).toBeVisible();
});

test("a viewer sees a stream without payloads, and only an operator rewinds its group", async ({ page }) => {
  await cluster().open(page, "/stream?name=cold-chain", "viewer");
  await repeatUntil(() => button(page, "Show").click(), row(card(page, "Messages"), "telemetry"));
  await expect(page.getByRole("main")).not.toContainText("temperature_c");
  await page.getByRole("link", { name: "Chart" }).click();
  await expect(card(page, "Chart")).toContainText("requires the operator role");
  await page.getByRole("link", { name: "Consumer groups" }).click();
  await expect(row(page, "inspection")).not.toContainText("Rewind");
  await cluster().open(page, "/stream?name=cold-chain&tab=groups", "operator");
  await button(row(page, "inspection"), "Rewind").click();
  await submitDialog(page, "Rewind", { "Resume from": "first" });
  await expect(page.getByText(/The group has [1-9][\d,]* messages? to read/)).toBeVisible();
});
