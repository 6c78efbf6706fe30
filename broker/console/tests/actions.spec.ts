// Tests the effect of console actions on real clients, and each role's permissions.

import { once } from "node:events";
import type { EventEmitter } from "node:stream";
import { manifest, retried } from "./support/cluster";
import { button, card, expect, expectUsable, repeatUntil, row, submitDialog, test, withCluster } from "./support/test";

const FORMATS = {
  protobuf: { source: 'syntax = "proto3"; message Flow { uint32 litres = 1; }' },
  avro: { type: "record", name: "Flow", fields: [{ name: "litres", type: "int" }] },
};

/**
 * (module (import "dunlin" "log" (func $log (param i32 i32 i32) (result i32)))
 *   (memory (export "memory") 1) (data (i32.const 0) "<b>seen</b>") (func (export "dunlin_abi_1"))
 *   (func (export "dunlin_publish") (result i32)
 *     (drop (call $log (i32.const 1) (i32.const 0) (i32.const 11))) (i32.const 1)))
 */
const LOGS_AND_REFUSES =
  "AGFzbQEAAAABDwNgA39/fwF/YAABf2AAAAIOAQZkdW5saW4DbG9nAAADAwICAQUDAQABByoDBm1lbW9yeQIADGR1bmxpbl9hYmlfMQABDmR1bmxpbl9wdWJsaXNoAAIKEgICAAsNAEEBQQBBCxAAGkEBCwsRAQBBAAsLPGI+c2VlbjwvYj4=";

const GUARD = {
  module: { configMapRef: { name: "guard", key: "module.wasm" } },
  topics: ["guarded/#"],
  settings: { password: "hunter2" },
  allow: { log: true },
};

const cluster = withCluster(async (cluster) => {
  const schemas = Object.entries(FORMATS).map(([name, definition]) =>
    manifest("MqttSchema", name, { topics: [`flow/${name}`], versions: [{ version: 1, [name]: definition }] }),
  );
  const binaryData = { "module.wasm": LOGS_AND_REFUSES };
  const module = JSON.stringify({ apiVersion: "v1", kind: "ConfigMap", metadata: { name: "guard" }, binaryData });
  await cluster.start({}, [...schemas, `---\n${module}\n`, manifest("MqttExtension", "guard", GUARD)].join(""));
  await cluster.addUser();
});

const DURABLE = { clean: false, properties: { sessionExpiryInterval: 3600 } };

function next(client: unknown, event: string) {
  return once(client as EventEmitter, event);
}

test("disconnects, bans and unbans a client on another broker", async ({ page }) => {
  const client = await cluster().connect("pump-1", DURABLE, 1);
  await cluster().open(page, "/client?id=pump-1", "operator");
  await button(page, "Disconnect").click();
  await submitDialog(page, "Disconnect");
  await expect.poll(() => client.connected).toBe(false);
  await button(page, "Ban").click();
  await submitDialog(page, "Ban", { Note: "floods" });
  await retried(() => expect(cluster().tryToConnect("pump-1", {}, 2)).rejects.toThrow(/Banned/));
  await expect(row(card(page, "Timeline"), "Refused")).toContainText(/banned.*fleet-2/s);
  await page.goto(`${cluster().url()}#/clients/bans`);
  await button(row(page, "floods"), "Unban").click();
  await expect(page.getByText("No banned clients")).toBeVisible();
  await cluster().connect("pump-1", DURABLE, 2);
});

test("the timeline identifies the connection that took over a session", async ({ page }) => {
  await cluster().connect("twin", {}, 1);
  await cluster().connect("twin", {}, 2);
  await cluster().open(page, "/client?id=twin");
  await expect(row(card(page, "Timeline"), "Taken over")).toContainText(/by 127\.0\.0\.1:\d+ on fleet-2/);
});

test("deletes a subscription and an offline session", async ({ page }) => {
  const client = await cluster().connect("sleeper", DURABLE, 1);
  await client.subscribeAsync(["keep/#", "drop/#"], { qos: 1 });
  await client.endAsync();
  await cluster().open(page, "/client?id=sleeper", "operator");
  const filters = card(page, "Subscriptions");
  await button(row(filters, "drop/#"), "Delete subscription").click();
  await submitDialog(page, "Delete");
  await expect(row(filters, "drop/#")).toBeHidden();
  await expect(row(filters, "keep/#")).toBeVisible();
  await button(page, "Delete session").click();
  await submitDialog(page, "Delete");
  await expect(card(page, "Device").getByText("None is stored")).toBeVisible();
});

test("a client's page warns of a dormant subscription until it is allowed again", async ({ page }) => {
  const setAllowed = (allow: boolean) =>
    cluster().post("/v1/rights/roles", {
      role: { name: "valves", acls: [{ action: "subscribe", topic: "#", allow }] },
    });
  await setAllowed(true);
  const user = { name: "valve", roles: [{ name: "valves" }] };
  await cluster().post("/v1/rights/users", { user, password: { set: "secret" } });
  const client = await cluster().connect("valve-1", { username: "valve" }, 1);
  await client.subscribeAsync("commands/#");
  await setAllowed(false);
  await cluster().open(page, "/client?id=valve-1", "viewer");
  const notice = card(page, "Diagnosis").filter({ hasText: /is dormant.*Topic\s*commands\/#/s });
  await expect(notice).toBeVisible();
  await expectUsable(page, "client-dormant");
  await setAllowed(true);
  await expect(notice).toBeHidden();
  await expect(row(card(page, "Subscriptions"), "commands/#")).toBeVisible();
});

test("publishes, subscribes, and deletes retained and delayed messages", async ({ page }) => {
  const client = await cluster().connect("talker", {}, 2);
  await client.subscribeAsync("from/page", { qos: 1 });
  await cluster().open(page, "/topics/messages?filter=from/%2B", "operator");
  await expect(page.getByText("Live", { exact: true })).toBeVisible();
  const publish = card(page, "Publish");
  await publish.getByLabel("Topic").fill("from/page");
  await publish.getByLabel("Payload").fill("größer");
  await publish.getByLabel("Retain").check();
  const [[, payload]] = await Promise.all([next(client, "message"), button(publish, "Publish").click()]);
  expect(String(payload)).toBe("größer");
  await repeatUntil(() => client.publishAsync("from/device", "hello", { qos: 1 }), row(page, /from\/device\s*hello/));
  await client.publishAsync("$delayed/3600/from/later", '{"n":12345678901234567890}', { qos: 1 });
  for (const [list, topic, text] of [
    ["retained", "from/page", "größer"],
    ["delayed", "from/later", '"n": 12345678901234567890'],
  ] as const) {
    await page.goto(`${cluster().url()}#/topics/${list}?search=from/%23`);
    await page.getByRole("link", { name: topic }).click();
    await expect(page.getByRole("dialog")).toContainText(text);
    await expectUsable(page, `dialog-${list}`);
    await page.keyboard.press("Escape");
    await button(row(page, topic), "Delete message").click();
    await submitDialog(page, "Delete");
    await expect(page.getByText(`No ${list} messages`)).toBeVisible();
  }
});

test("a new user and role take effect, and a trace shows the matching ACL", async ({ page }) => {
  await cluster().open(page, "/rights/roles");
  await button(page, "Add a role").click();
  await submitDialog(page, "Save", { Name: "own-topics", Topic: "own/%u/#" });
  await page.getByRole("link", { name: "Users", exact: true }).click();
  await button(page, "Add a user").click();
  await submitDialog(page, "Save", { Name: "ada", Password: "lovelace", "Roles (one per line)": "own-topics" });
  await page.goto(`${cluster().url()}#/trace?client=ada-1`);
  await expect(page.getByText("Live", { exact: true })).toBeVisible();
  const client = await cluster().connect("ada-1", { username: "ada", password: "lovelace" }, 1);
  const publish = (topic: string) => client.publishAsync(topic, "", { qos: 1 });
  await repeatUntil(() => publish("own/ada/x"), row(page, /own\/ada\/x\s*allowed.*own-topics/));
  await repeatUntil(
    () => expect(publish("own/bob/x")).rejects.toThrow(/Not authorized/),
    row(page, /own\/bob\/x\s*refused/),
  );
  await page.goto(`${cluster().url()}#/rights/record?kind=user&name=ada`);
  await button(page, "Edit user").click();
  await page.getByLabel("Suspended").check();
  await expectUsable(page, "dialog-user");
  await submitDialog(page, "Save");
  await expect.poll(() => client.connected).toBe(false);
});

test("a viewer sees no payloads or actions, and an operator's payload access is audited", async ({ page }) => {
  const client = await cluster().connect("clinic");
  const publish = () => client.publishAsync("ward/7", "confidential", { qos: 1, retain: true });
  await publish();
  const answers: Promise<string>[] = [];
  page.on("requestfinished", (request) =>
    answers.push(
      request
        .response()
        .then((response) => response?.text() ?? "")
        .catch(() => ""),
    ),
  );
  await cluster().open(page, "/topics/retained?open=ward/7", "viewer");
  await expect(page.getByText("Payload access requires the operator role")).toBeVisible();
  for (const view of ["/topics?search=ward", "/trace?topic=ward/%23&payloads=on"]) {
    await page.goto(`${cluster().url()}#${view}`);
    await repeatUntil(publish, row(page, "ward/7"));
  }
  await page.goto(`${cluster().url()}#/client?id=clinic`);
  await expect(card(page, "Session")).toBeVisible();
  await expect(page.getByRole("main").getByRole("button")).toHaveCount(0);
  await expect(page.getByRole("link", { name: /Audit|Console users/ })).toHaveCount(0);
  expect((await Promise.all(answers)).join()).not.toMatch(new RegExp(`confidential|${btoa("confidential")}`));
  const direct = { headers: { "X-Dunlin-Console": "1" }, data: { topic: "ward/7" } };
  expect((await page.request.post(`${cluster().url()}v1/retained/read`, direct)).status()).toBe(403);

  await cluster().open(page, "/topics/retained?open=ward/7", "operator");
  await expect(page.getByRole("dialog")).toContainText("confidential");
  await page.goto(`${cluster().url()}#/audit`);
  await expect(row(page, /token:operator-.*ward\/7/)).toBeVisible();
  await page.goto(`${cluster().url()}#/rights/record?kind=user&name=device`);
  await expect(button(page, "Copy as manifest")).toBeVisible();
  await expect(button(page, "Edit user")).toBeHidden();
  await page.goto(`${cluster().url()}#/access`);
  await expect(page.getByText("This view requires the administrator role")).toBeVisible();
});

test("resubmitting a query refreshes it, and navigating to another client closes the dialog", async ({ page }) => {
  await cluster().open(page, "/explain?user=device&topic=late/news&qos=1");
  // A partial response omits this text, so retry until all brokers respond.
  await repeatUntil(() => button(page, "Explain").click(), page.getByText("The message is not delivered"));
  await (await cluster().connect("late-comer", {}, 1)).subscribeAsync("late/#");
  await repeatUntil(() => button(page, "Explain").click(), row(page, /late-comer\s*delivered/));
  await page.goto(`${cluster().url()}#/client?id=innocent`);
  await page.goto(`${cluster().url()}#/client?id=late-comer`);
  await button(page, "Ban").click();
  await page.goBack();
  await expect(page.getByRole("heading", { name: "innocent" })).toBeVisible();
  await expect(page.getByRole("dialog")).toBeHidden();
});

test("payloads of Protobuf, Avro and Sparkplug B are shown decoded", async ({ page }) => {
  const client = await cluster().connect("binary", {}, 1);
  const messages = {
    "flow/protobuf": ["082a", '"litres": 42'],
    "flow/avro": ["54", '"litres": 42'],
    "spBv1.0/plant/NDATA/edge": ["12070a036c6974502a1801", '"int_value": 42'],
  } as const;
  for (const [topic, [hex, decoded]] of Object.entries(messages)) {
    await cluster().retain(client, topic, Buffer.from(hex, "hex"));
    await cluster().open(page, `/topics/retained?open=${topic}`, "operator");
    await expect(page.getByLabel("Payload", { exact: true })).toContainText(decoded);
    await button(page, "Hex").click();
    await expect(page.getByLabel("Payload", { exact: true })).toContainText(`000000  ${hex.slice(0, 2)}`);
  }
  await expectUsable(page, "decoded");
  for (const topic of Object.keys(messages)) await client.publishAsync(topic, "", { qos: 1, retain: true });
});

test("a message's route shows the schema validation error", async ({ page }) => {
  await cluster().open(page, "/explain?user=device&topic=flow/protobuf&payload=hi");
  await expect(card(page, "Route")).toContainText(/schema protobuf: .*The message is not delivered/s);
});

test("an extension reports its calls and appears in routes, and its log requires the operator role", async ({
  page,
}) => {
  await cluster().open(page, "/extensions", "viewer");
  await expect(row(page, "guard")).toContainText(/Running\s*publish/);
  const client = await cluster().connect("intruder", {}, 1);
  await retried(() => expect(client.publishAsync("guarded/door", "x", { qos: 1 })).rejects.toThrow(/Not authorized/));
  await expect(row(page, "guard")).toContainText(/\d [µm]?s/);
  await expectUsable(page, "extensions");
  await row(page, "guard").getByRole("link").click();
  await expect(card(page, "Log")).toContainText("requires the operator role");
  await expect(card(page, "Settings")).toContainText(/guarded\/#.*write to the log.*password/s);
  await expect(page.getByRole("main")).not.toContainText(/hunter2|<b>/);
  await cluster().open(page, "/extension?name=guard", "operator");
  const read = () => card(page, "Log").getByRole("button", { name: /Show log|Refresh/ });
  await repeatUntil(() => read().click(), row(card(page, "Log"), /fleet-1\s*info\s*<b>seen<\/b>/));
  await expectUsable(page, "extension");
  await cluster().open(page, "/explain?user=device&topic=guarded/door&payload=hi");
  await expect(card(page, "Route")).toContainText(
    /The extension guard processes the message.*The message is not delivered/s,
  );
});

test("shows a quiet topic's last value, and deletes retained messages after counting them", async ({ page }) => {
  const client = await cluster().connect("old-site");
  for (const topic of ["gone/a", "gone/b", "goner/c"]) await cluster().retain(client, topic, Buffer.from("1234567"));
  await cluster().open(page, "/topics?search=gone/a", "operator");
  const match = row(card(page, "Retained messages"), /gone\/a\s*1234567/);
  await expect(match).toBeVisible();
  await expect(page.getByText("Live, ")).toBeVisible();
  await expect(page.getByText("No topic matches")).toBeHidden();
  await expectUsable(page, "topic-search");
  await match.getByRole("link").click();
  await expect(card(page, "Topic")).toContainText(/Retained message.*1234567/s);
  await expectUsable(page, "last-value");
  await page.goto(`${cluster().url()}#/topics/retained?search=gone`);
  await button(page, "Delete all matches").click();
  await button(page, "Any topic with this text").click();
  await expect(page.getByRole("dialog")).toContainText(/contain gone:.*goner\/c.*Delete 3 retained/s);
  await button(page, "This topic and below").click();
  await expect(page.getByRole("dialog")).toContainText(/filter gone\/#:.*gone\/b.*Delete 2 retained/s);
  await expectUsable(page, "bulk-deletion");
  await submitDialog(page, "Delete 2 retained messages");
  await expect(page.getByRole("row")).toHaveText([/Topic/, /goner\/c/]);
});

test("names the search and the sessions before it deletes offline sessions", async ({ page }) => {
  for (const id of ["retired-1", "resting-1"]) await (await cluster().connect(id, DURABLE)).endAsync();
  await cluster().open(page, "/clients?state=away&search=retired", "operator");
  await expect(row(page, "retired-1")).toBeVisible();
  await button(page, "Delete all matches").click();
  await expect(page.getByRole("dialog")).toContainText(/contains retired:\s*retired-1/);
  await submitDialog(page, "Delete 1 offline session");
  await page.getByRole("searchbox").fill("ting-1");
  await expect(row(page, "resting-1")).toBeVisible();
});

test("charts booleans and numeric strings, with exact values", async ({ page }) => {
  const client = await cluster().connect("counter");
  await cluster().open(page, "/topics/messages?filter=meter/total", "operator");
  const publish = () => client.publishAsync("meter/total", '{"total":"1234539","on":true}');
  await repeatUntil(publish, page.getByRole("figure", { name: "total" }).filter({ hasText: "1,234,539" }));
  await expect(button(page, "on")).toBeVisible();
});
