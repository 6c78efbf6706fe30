// The credentials, manifests and commands for a new device.

import type { Schemas } from "../../api/client";

/** The role of a device that may use only its own topics. */
export const OWN_TOPICS = { name: "own-device-topics", topic: "devices/%u/#" };

export interface Device {
  name: string;
  /** Absent if the operator generates it. */
  password?: string;
  manifest?: string;
  /** An existing MqttAcl that has yet to select the user. */
  acl?: string;
}

/** The source of a new device's permissions. Without any, it gets topics of its own. */
export interface Access {
  group?: string;
  role?: string;
  acl?: string;
}

export function newPassword(): string {
  return Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0")).join("");
}

/** An MqttUser, with an MqttAcl for its own topics unless it has other permissions. JSON strings are valid YAML. */
export function manifestOf(cluster: string, name: string, { group, acl }: Access): string {
  const quoted = JSON.stringify;
  const resource = (kind: string, spec: string[]) =>
    ["apiVersion: mqtt.dunlin.io/v1alpha1", `kind: ${kind}`, `metadata: {name: ${quoted(name)}}`, "spec:"]
      .concat(
        [`clusterRef: {name: ${quoted(cluster)}}`, ...spec].map((line) => `  ${line}`),
        "",
      )
      .join("\n");
  const user = resource("MqttUser", [
    "authentication: {password: {}}",
    ...(group ? [`groups: [${quoted(group)}]`] : []),
  ]);
  const rule = `{effect: Allow, actions: [Publish, Subscribe], topics: [${quoted(OWN_TOPICS.topic)}]}`;
  return group || acl
    ? user
    : `${user}---\n${resource("MqttAcl", [`subjects: [{user: ${quoted(name)}}]`, `rules: [${rule}]`])}`;
}

export function subjectOf(name: string): string {
  return `- user: ${JSON.stringify(name)}`;
}

/** A topic that the device may publish to, if its ACLs allow any. */
export function topicOf(name: string, { roles }: Schemas["EffectiveRights"]): string | undefined {
  const acl = roles.flatMap(({ acls }) => acls).find(({ allow, action }) => allow && action === "publish");
  return acl?.topic.replace(/%[uc]|\$\{\w+\}|[+#]/g, (part) => (part.length > 1 ? name : "test"));
}

/** Prefers the name in the address bar, and then one that is not internal to Kubernetes. */
export function hostOf({ hosts }: Schemas["ListenerSummary"]): string {
  const usable = hosts.filter((host) => !host.includes("*"));
  const outside = usable.find((host) => host.includes(".") && !/\.svc(\.|$)|^127\./.test(host));
  return usable.includes(location.hostname) ? location.hostname : (outside ?? usable[0] ?? location.hostname);
}

function shellWord(text: string): string {
  return /^[\w./:@-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}

/** The commands that read a generated password. */
export function passwordCommands(name: string): string {
  return [
    "# On Kubernetes, with the cluster's namespace in NAMESPACE",
    `PASSWORD=$(kubectl -n "$NAMESPACE" get secret ${name}-mqtt -o jsonpath='{.data.password}' | base64 -d)`,
    "# In local mode",
    `PASSWORD=$(cat "\${DUNLIN_STATE:-.dunlin}/secrets/${name}-mqtt/password")`,
  ].join("\n");
}

export function commandOf(device: Device, listener: Schemas["ListenerSummary"], host: string, topic: string): string {
  const name = shellWord(device.name);
  return [
    `mosquitto_pub -V mqttv5 -h ${shellWord(host)} -p ${listener.port}`,
    listener.protocol === "mqtts" && "--cafile ca.crt",
    `-i ${name} -u ${name} -P ${device.password ?? '"$PASSWORD"'} -q 1 -t ${shellWord(topic)} -m hello`,
  ]
    .filter(Boolean)
    .join(" ");
}
