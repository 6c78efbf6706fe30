// Runs three brokers in local mode, using the binaries in the `BINARIES` directory.

import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, openSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { promisify } from "node:util";
import { expect, type Page } from "@playwright/test";
import { connectAsync, type IClientOptions, type MqttClient } from "mqtt";
import type { ApiResponse, Body, PostPath, Schemas } from "../../src/api/client";

export const ROOT = resolve(import.meta.dirname, "../../../..");
const BINARIES = resolve(ROOT, process.env.BINARIES ?? "target/debug");
const OPERATOR = join(BINARIES, "mqtt-operator");
const PAGE_HEADER = { "X-Dunlin-Console": "1" };

interface Status {
  consoleURLs: string[];
  endpoints: { address: string }[];
}

/** Returns the YAML manifest of a resource in the `fleet` cluster. */
export function manifest(kind: string, name: string, spec: object): string {
  const own = kind === "MqttCluster" ? {} : { clusterRef: { name: "fleet" } };
  return `---\n${JSON.stringify({ apiVersion: "mqtt.dunlin.io/v1alpha1", kind, metadata: { name }, spec: { ...own, ...spec } })}\n`;
}

/** Retries a step that can fail during a leader election or on an overloaded broker. */
export function retried(step: () => Promise<unknown>): Promise<void> {
  return expect(step).toPass({ timeout: 120_000 });
}

export class Cluster {
  readonly folder = mkdtempSync(join(tmpdir(), "dunlin-console-"));
  private readonly state = join(this.folder, "state");
  private readonly clients: MqttClient[] = [];
  private readonly tokens = new Map<string, string>();
  private process?: ChildProcess;
  private status: Status = { consoleURLs: [], endpoints: [] };

  /** Starts a cluster without users. `spec` extends the MqttCluster spec, and `more` adds manifests. */
  async start(spec: object = {}, more = ""): Promise<void> {
    const manifests = join(this.folder, "manifests");
    const listeners = [{ name: "plain", port: 21883, protocol: "mqtt", acknowledgePlaintext: true }];
    mkdirSync(manifests);
    writeFileSync(
      join(manifests, "all.yaml"),
      manifest("MqttCluster", "fleet", { version: "0.5.0", listeners, ...spec }) + more,
    );
    await this.run(OPERATOR, ["local", "up", "-f", manifests]);
  }

  /** Starts `make example-fleet`. */
  async startExample(): Promise<void> {
    await this.run(join(ROOT, "examples/fleet/run.sh"), [BINARIES]);
  }

  private async run(program: string, words: string[]): Promise<void> {
    const log = openSync(join(this.folder, "log"), "w");
    const env = { ...process.env, DUNLIN_STATE: this.state, FLEET_STATE: this.state };
    this.process = spawn(program, words, { env, stdio: ["ignore", log, log] });
    let tries = 0;
    await expect(async () => {
      tries += 1;
      await this.operator("local", "status", "--wait", "5s").catch((error: unknown) => {
        throw new Error(`${error}\n${this.printed()}`);
      });
      this.status = JSON.parse(await this.operator("local", "get", "mqttcluster", "fleet", "-o", "json")).status;
      expect(this.status.consoleURLs).toHaveLength(3);
      for (const role of ["administrator", "operator", "viewer"].filter((role) => !this.tokens.has(role))) {
        // An earlier attempt may have created the token but lost the response.
        const name = `${role}-${tries}`;
        this.tokens.set(role, (await this.operator("ctl", "token", "create", name, "--role", role)).trim());
      }
    }).toPass({ timeout: 240_000 });
  }

  async stop(): Promise<void> {
    await Promise.all(this.clients.map((client) => client.endAsync(true)));
    if (this.process?.exitCode === null && this.process.signalCode === null) {
      this.process.kill("SIGCONT");
      this.process.kill("SIGTERM");
      await once(this.process, "exit");
    }
    rmSync(this.folder, { recursive: true });
  }

  printed(): string {
    return readFileSync(join(this.folder, "log"), "utf8");
  }

  async operator(...words: string[]): Promise<string> {
    return (await promisify(execFile)(OPERATOR, words, { env: { ...process.env, DUNLIN_STATE: this.state } })).stdout;
  }

  /** A broker's console URL, with a trailing `/`. */
  url(broker = 0): string {
    return `${this.status.consoleURLs[broker]?.replace(/\/$/, "")}/`;
  }

  token(role: Schemas["AdminRole"]): string {
    return this.tokens.get(role) ?? "";
  }

  /** Logs in with the given role and opens a view. */
  async open(page: Page, view: string, role: Schemas["AdminRole"] = "administrator"): Promise<void> {
    const login = { headers: PAGE_HEADER, data: { token: this.token(role) } };
    await retried(async () => expect(await page.request.post(`${this.url()}v1/login`, login)).toBeOK());
    await page.goto("about:blank");
    await page.goto(`${this.url()}#${view}`);
  }

  /** Calls the admin API as an administrator. */
  async post<P extends PostPath>(path: P, body: Body<P>): Promise<ApiResponse<P>> {
    const headers = { Authorization: `Bearer ${this.token("administrator")}`, "Content-Type": "application/json" };
    let text = "";
    await retried(async () => {
      const response = await fetch(new URL(`.${path}`, this.url()), {
        method: "POST",
        headers,
        body: JSON.stringify(body),
      });
      text = await response.text();
      expect(response.status, text).toBe(200);
    });
    return JSON.parse(text);
  }

  /** Adds the user `device`, who may do everything except on `secret/#`. */
  async addUser(): Promise<void> {
    const actions = ["publish", "subscribe", "receive", "unsubscribe"] as const;
    const acls = actions.map((action) => ({ action, topic: "#", allow: true }));
    const denial = { action: "publish", topic: "secret/#", allow: false, priority: 1 } as const;
    await this.post("/v1/rights/roles", { role: { name: "open", acls: [denial, ...acls] } });
    await this.post("/v1/rights/users", {
      user: { name: "device", roles: [{ name: "open" }] },
      password: { set: "secret" },
    });
  }

  async connect(clientId: string, options: IClientOptions = {}, broker = 0): Promise<MqttClient> {
    await retried(() => this.tryToConnect(clientId, options, broker));
    return this.clients.at(-1) as MqttClient;
  }

  async tryToConnect(clientId: string, options: IClientOptions = {}, broker = 0): Promise<MqttClient> {
    const login = { clientId, username: "device", password: "secret", protocolVersion: 5, reconnectPeriod: 0 } as const;
    const client = await connectAsync(
      `mqtt://${this.status.endpoints[broker]?.address}`,
      { ...login, ...options },
      false,
    );
    // Tests close connections on purpose.
    client.on("error", () => undefined);
    this.clients.push(client);
    return client;
  }

  /** Publishes a topic's first retained message and waits for the console's broker to apply it, which can lag PUBACK. */
  async retain(client: MqttClient, topic: string, payload: Buffer): Promise<void> {
    await retried(() => client.publishAsync(topic, payload, { qos: 1, retain: true }));
    await expect.poll(async () => (await this.post("/v1/retained/list", { filter: topic })).items).toHaveLength(1);
  }

  /** Kills brokers. They stay down until `heal`, because the operator is paused. */
  kill(...names: string[]): void {
    this.process?.kill("SIGSTOP");
    const tasks = `/proc/${this.process?.pid}/task`;
    const children = readdirSync(tasks).flatMap(
      (task) => readFileSync(`${tasks}/${task}/children`, "utf8").match(/\d+/g) ?? [],
    );
    for (const name of names) {
      const pid = children.find((pid) => readFileSync(`/proc/${pid}/cmdline`, "utf8").split("\0").includes(name));
      expect(pid, `the process of ${name}`).toBeDefined();
      process.kill(Number(pid), "SIGKILL");
    }
  }

  heal(): void {
    this.process?.kill("SIGCONT");
  }
}
