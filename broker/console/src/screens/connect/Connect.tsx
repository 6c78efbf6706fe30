// Leads from an empty cluster to a device's first message.

import { useContext, useState } from "preact/hooks";
import { get, post, type Schemas } from "../../api/client";
import { useLive, useQuery } from "../../api/query";
import { href } from "../../app/router";
import { Cluster, useHasRole } from "../../app/session";
import { download } from "../../text/download";
import { Copy } from "../../ui/Action";
import { Choice, Field, Form, Select, Submit, type Values } from "../../ui/Form";
import { Card, DescriptionList, Heading } from "../../ui/Layout";
import { Code } from "../../ui/Payload";
import { Empty, LiveNotices, Loaded, Notice } from "../../ui/States";
import { ClientLink, Name } from "../../ui/Text";
import { Diagnosis, useDiagnosis } from "../clients/Diagnosis";
import {
  type Access,
  commandOf,
  type Device,
  hostOf,
  manifestOf,
  newPassword,
  OWN_TOPICS,
  passwordCommands,
  subjectOf,
  topicOf,
} from "./instructions";

export function Connect() {
  const [device, setDevice] = useState<Device>();
  return (
    <>
      <Heading title="Connect a device" above={["/clients", "Clients"]} />
      {device ? (
        <>
          <Credentials device={device} />
          <Address device={device} />
          <FirstMessage name={device.name} />
        </>
      ) : (
        <Identity done={setDevice} />
      )}
    </>
  );
}

/** The MqttAcls of the cluster's namespace. Those of a team, which has a role of its own, cannot select its users. */
function aclsAmong(roles: string[]): string[] {
  return roles.flatMap((role) => {
    const [, namespace, name] = /^k8s:([-a-z0-9]+):([-a-z0-9.]+)$/.exec(role) ?? [];
    return name && !roles.includes(`k8s:team/${namespace}`) ? [name] : [];
  });
}

async function loadAccess() {
  const list = (kind: "group" | "role") => post("/v1/rights/list", { kind, limit: 1000 });
  const [groups, roles] = await Promise.all([list("group"), list("role")]);
  const names = ({ rows }: Schemas["RightsList"]) => rows.map(({ name }) => name);
  return {
    groups: names(groups).filter((name) => !name.startsWith("k8s:")),
    roles: names(roles),
    canCreate: !roles.cannot_create,
  };
}

async function createUser(name: string, access: Access, roles: string[]): Promise<Device> {
  const role = access.group ? undefined : (access.role ?? OWN_TOPICS.name);
  if (role === OWN_TOPICS.name && !roles.includes(role)) {
    const actions = ["publish", "subscribe", "receive", "unsubscribe"] as const;
    const acls = actions.map((action) => ({ action, topic: OWN_TOPICS.topic, allow: true }));
    await post("/v1/rights/roles", { role: { name: role, acls }, version: "" });
    roles.push(role);
  }
  const [password, named] = [newPassword(), (name?: string) => (name ? [{ name }] : [])];
  const user = { name, groups: named(access.group), roles: named(role) };
  await post("/v1/rights/users", { user, password: { set: password }, version: "" });
  return { name, password };
}

function Identity({ done }: { done: (device: Device) => void }) {
  const cluster = useContext(Cluster).data;
  const isAdministrator = useHasRole("administrator");
  const [wantsManifest, setWantsManifest] = useState(false);
  return (
    <Card title="1. Name the device and choose its permissions">
      <Loaded query={useQuery(loadAccess, [])}>
        {({ groups, roles, canCreate }) => {
          const canChoose = canCreate && isAdministrator;
          if (!canChoose && cluster?.standalone) {
            return (
              <Empty title="You cannot add users here">Ask an administrator, or edit the broker's password file.</Empty>
            );
          }
          const isManifest = wantsManifest || !canChoose;
          const options = [
            ["", `Its own topics (${OWN_TOPICS.topic})`] as const,
            ...groups.map((name) => [JSON.stringify({ group: name }), `Group ${name}`] as const),
            ...(isManifest
              ? aclsAmong(roles).map((acl) => [JSON.stringify({ acl }), `MqttAcl ${acl}`] as const)
              : roles.map((name) => [JSON.stringify({ role: name }), `Role ${name}`] as const)),
          ];
          const run = async (form: Values) => {
            const [name, access] = [form("name").trim(), JSON.parse(form("access") || "{}") as Access];
            if (!isManifest) return done(await createUser(name, access, roles));
            if (!/^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$/.test(name)) {
              throw new Error("a resource name consists of lower-case letters, digits, hyphens and dots");
            }
            done({ name, acl: access.acl, manifest: manifestOf(cluster?.cluster ?? "", name, access) });
          };
          return (
            <Form run={run} foot={<Submit>{isManifest ? "Show manifest" : "Create user"}</Submit>}>
              {canChoose && !cluster?.standalone && (
                <Choice
                  label="Method"
                  options={["Password now", "Manifest"]}
                  value={isManifest ? "Manifest" : "Password now"}
                  choose={(method) => setWantsManifest(method === "Manifest")}
                />
              )}
              <div class="row">
                <Field
                  label="Device name"
                  name="name"
                  placeholder="pump-17"
                  hint="Its username and client ID."
                  required
                />
                <Select label="Permissions" name="access" options={options} />
              </div>
            </Form>
          );
        }}
      </Loaded>
    </Card>
  );
}

function Credentials({ device: { name, password, manifest, acl } }: { device: Device }) {
  if (manifest) {
    return (
      <Card title="1. Apply this manifest" tools={<Copy label="Copy manifest" text={manifest} />}>
        <Code label="Manifest" text={manifest} />
        {acl && (
          <>
            <p class="note">
              Add this entry to <code>spec.subjects</code> of the MqttAcl <strong>{acl}</strong>. If that selects users
              by label, you can give the MqttUser those labels instead.
            </p>
            <Code label="Subject" text={subjectOf(name)} />
          </>
        )}
        <p class="faint note">
          Use <code>kubectl apply</code> in the cluster's namespace, or save it beside your manifests in local mode.
          Then read the password:
        </p>
        <Code label="Password" text={passwordCommands(name)} />
      </Card>
    );
  }
  return (
    <Card title="1. Save the credentials" tools={<Copy label="Copy password" text={password ?? ""} />}>
      <DescriptionList rows={{ Username: <Name text={name} />, Password: <code>{password}</code> }} />
      <p class="faint note">The password cannot be shown again.</p>
    </Card>
  );
}

function Address({ device }: { device: Device }) {
  const [wanted, setWanted] = useState("");
  const [typedHost, setTypedHost] = useState("");
  const request = { username: device.name, client_id: device.name };
  const rights = useQuery(() => post("/v1/rights/effective", request), request, 3000).data;
  const topic = (rights && topicOf(device.name, rights)) ?? `devices/${device.name}/test`;
  return (
    <Card title="2. Connect and publish">
      <Loaded query={useQuery(() => get("/v1/listeners"), [])}>
        {({ listeners }) => {
          const usable = listeners.filter((it) => it.accepts_passwords && it.protocol.startsWith("mqtt"));
          const listener =
            usable.find(({ name }) => name === wanted) ?? usable.find((it) => it.protocol === "mqtts") ?? usable[0];
          if (!listener)
            return <Empty title="No MQTT listener accepts passwords">Add one, or use a client certificate.</Empty>;
          const { ca_pem, hosts, protocol, port } = listener;
          const host = typedHost || hostOf(listener);
          const command = commandOf(device, listener, host, topic);
          const certificate = ca_pem ? (
            <button type="button" onClick={() => download("ca.crt", ca_pem)}>
              Download ca.crt
            </button>
          ) : (
            "Get ca.crt from the issuer of the server certificate."
          );
          return (
            <>
              <div class="padded">
                <Field
                  label="Host"
                  name="host"
                  placeholder={hostOf(listener)}
                  hint="Change it if the device uses another name, such as a load balancer's."
                  onInput={({ currentTarget }) => setTypedHost(currentTarget.value.trim())}
                />
              </div>
              <DescriptionList
                rows={{
                  Listener: usable.length > 1 && (
                    <Choice
                      label="Listener"
                      options={usable.map(({ name }) => name)}
                      value={listener.name}
                      choose={setWanted}
                    />
                  ),
                  Address: <code>{`${protocol}://${host}:${port}`}</code>,
                  "Certified names": hosts.join(", "),
                  "CA certificate": protocol === "mqtts" && certificate,
                }}
              />
              <Code label="Command" text={command} />
              <div class="padded">
                <Copy primary label="Copy command" text={command} />
              </div>
            </>
          );
        }}
      </Loaded>
    </Card>
  );
}

function FirstMessage({ name }: { name: string }) {
  const live = useLive(
    (id, cursor) => post("/v1/traces/poll", { client_id: name, id, cursor }),
    (page) => page.events,
  );
  const diagnosis = useDiagnosis(name).data;
  const sent = live.items.find((it) => it.packet === "PUBLISH" && it.direction === "in" && it.verdict === "allowed");
  return (
    <Card title="3. Watch the message arrive">
      <LiveNotices live={live} />
      {sent ? (
        <Notice tone="good">
          <ClientLink id={name} /> has published to <Name text={sent.topic} />. To see payloads,{" "}
          <a href={href("/topics/messages", { filter: sent.topic })}>subscribe to the topic</a>.
        </Notice>
      ) : (
        <>
          {diagnosis?.verdict === "problem" && <Diagnosis found={diagnosis} />}
          <Empty title={live.isOn ? "Waiting for the first message" : "Not watching"}>
            {live.isPaused && (
              <button type="button" onClick={live.toggle}>
                Resume
              </button>
            )}
          </Empty>
        </>
      )}
    </Card>
  );
}
