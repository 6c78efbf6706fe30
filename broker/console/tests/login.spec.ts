// Tests login behind a round-robin proxy that serves the console under a sub-path.

import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer, request, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { homedir } from "node:os";
import { join } from "node:path";
import { ROOT } from "./support/cluster";
import { button, expect, row, submitDialog, test, withCluster } from "./support/test";

const PREFIX = "/ops/mqtt";

let base = "";
let stripsPrefix = true;
let turn = 0;
let provider: ChildProcess;

const proxy = createServer((asked, answered) => {
  if (!asked.url?.startsWith(PREFIX)) return void answered.writeHead(404).end();
  const target = new URL(cluster().url(turn++ % 3));
  const path = stripsPrefix ? asked.url.slice(PREFIX.length) : asked.url;
  const options = { path, method: asked.method, headers: { ...asked.headers, host: target.host } };
  const onward = request(target, options, (response) =>
    response.pipe(answered.writeHead(response.statusCode ?? 502, response.headers)),
  );
  asked.pipe(onward).on("error", () => answered.destroy());
});

async function listen(server: Server): Promise<number> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  return (server.address() as AddressInfo).port;
}

/** Starts the OIDC provider installed by `make test-tools` and returns its URL. */
async function startProvider(folder: string): Promise<string> {
  const probe = createServer();
  const port = await listen(probe);
  const certificate = "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out cert.pem -subj /CN=provider";
  execFileSync("openssl", certificate.split(" "), { cwd: folder, stdio: "ignore" });
  await once(probe.close(), "close");
  const source = readFileSync(join(ROOT, "e2e/node/provider.mjs"), "utf8");
  provider = spawn("node", ["--input-type=module", "--eval", source, String(port), folder], {
    cwd: join(process.env.XDG_CACHE_HOME ?? join(homedir(), ".cache"), "dunlin/tools/node"),
    env: { ...process.env, CONSOLE_REDIRECT_URIS: `${base}v1/oidc/callback` },
    stdio: ["ignore", "pipe", "ignore"],
  });
  let printed = "";
  provider.stdout?.on("data", (text) => {
    printed += text;
  });
  await expect.poll(() => printed, "the provider of `make test-tools`").toContain("listening");
  return `https://127.0.0.1:${port}`;
}

const cluster = withCluster(async (cluster) => {
  base = `http://127.0.0.1:${await listen(proxy)}${PREFIX}/`;
  const oidc = {
    issuer: await startProvider(cluster.folder),
    clientID: "console",
    clientSecretRef: { name: "console" },
    roles: { administrator: ["sre"], operator: ["on-call"], viewer: ["staff"] },
    tls: { mode: "Require" },
  };
  const secret = {
    apiVersion: "v1",
    kind: "Secret",
    metadata: { name: "console" },
    stringData: { clientSecret: "con:sole+secret" },
  };
  await cluster.start(
    { console: { protocol: "http", acknowledgePlaintext: true, externalURL: base, oidc } },
    `---\n${JSON.stringify(secret)}\n`,
  );
});

test.afterAll(() => {
  provider?.kill();
  proxy.close().closeAllConnections();
});

for (const strips of [true, false]) {
  test(`a link logs in under a sub-path that the proxy ${strips ? "strips" : "keeps"}`, async ({ page }) => {
    stripsPrefix = strips;
    const link = /http\S+/.exec(await cluster().operator("ctl", "console", "--print"))?.[0] ?? "";
    expect(link).toContain(`${base}#/login?link=`);
    await page.goto(link);
    await expect(row(page, "fleet-2")).toContainText("Serving");
    await page.goto(`${base}#/rules/try`);
    await expect(page.getByRole("textbox", { name: "SQL" })).toContainText("SELECT");
    await button(page, "Log out").click();
    await expect(page.getByRole("heading", { name: "Log in to Dunlin" })).toBeVisible();
  });
}

for (const [name, role] of Object.entries({
  ada: "administrator",
  olga: "operator",
  vera: "viewer",
  guest: undefined,
})) {
  test(`OIDC group mapping grants ${name} ${role ?? "no"} access`, async ({ page }) => {
    await page.goto(`${base}#/topics/retained`);
    await page.getByRole("link", { name: "Log in with single sign-on" }).click();
    await page.getByLabel("Name").fill(name);
    await button(page, "Sign in").click();
    if (role) await expect(page.getByRole("banner")).toContainText(new RegExp(`${name}\\s*${role}`));
    else await expect(page.getByRole("alert")).toContainText(/group|role/);
    await expect(page).toHaveURL(role ? `${base}#/topics/retained` : `${base}#/`);
  });
}

test("logs in with a token and creates an account, whose removal logs out its session", async ({ page, browser }) => {
  await page.goto(`${base}#/access`);
  await page.getByLabel("Token").fill(cluster().token("administrator"));
  await button(page, "Log in").click();
  await button(page, "Add an account").click();
  await submitDialog(page, "Save", { Name: "night-shift", Password: "a long password" });

  const other = await browser.newPage();
  await other.goto(`${base}#/clients`);
  await other.getByLabel("Name").fill("night-shift");
  await other.getByLabel("Password").fill("a wrong password");
  await button(other, "Log in").click();
  await expect(other.getByRole("alert")).toContainText("password");
  await other.getByLabel("Password").fill("a long password");
  await button(other, "Log in").click();
  await expect(other.getByText("No sessions")).toBeVisible();

  await button(row(page, "night-shift"), "Remove").click();
  await submitDialog(page, "Remove");
  await expect(other.getByRole("heading", { name: "Log in to Dunlin" })).toBeVisible();
  await other.close();
});
