// The route table. Add an entry here for each new screen.

import type { FunctionComponent } from "preact";
import { Audit } from "../screens/Audit";
import { PermissionCheck } from "../screens/access-control/PermissionCheck";
import { RecordPage } from "../screens/access-control/Record";
import { Groups, Roles, Users } from "../screens/access-control/Records";
import { Certificates, Revoked } from "../screens/Certificates";
import { ConsoleUsers } from "../screens/ConsoleUsers";
import { Bans } from "../screens/clients/Bans";
import { Client } from "../screens/clients/Client";
import { Clients } from "../screens/clients/Clients";
import { Devices } from "../screens/clients/Devices";
import { Events, Flapping } from "../screens/clients/Events";
import { Senders } from "../screens/clients/Senders";
import { Connect } from "../screens/connect/Connect";
import { Explain } from "../screens/diagnostics/Explain";
import { Trace } from "../screens/diagnostics/Trace";
import { Extension } from "../screens/extensions/Extension";
import { ExtensionList } from "../screens/extensions/ExtensionList";
import { Integration } from "../screens/integrations/Integration";
import { Integrations } from "../screens/integrations/Integrations";
import { SqlTest } from "../screens/integrations/SqlTest";
import { Overview } from "../screens/Overview";
import { Runbook } from "../screens/Runbook";
import { Schema } from "../screens/schemas/Schema";
import { SchemaEditor } from "../screens/schemas/SchemaEditor";
import { SchemaList } from "../screens/schemas/SchemaList";
import { Stream } from "../screens/streams/Stream";
import { StreamList } from "../screens/streams/StreamList";
import { Messages } from "../screens/topics/Messages";
import { Delayed, Retained } from "../screens/topics/StoredMessages";
import { SharedGroups, Subscriptions } from "../screens/topics/Subscriptions";
import { Tree } from "../screens/topics/Tree";
import type { IconName } from "../ui/Icon";
import type { Role } from "./session";

export interface View {
  path: string;
  /** The tab label. A view without a tab is a detail page and renders its own heading. */
  tab?: string;
  /** The parameter that identifies the resource, if the page also has other parameters. */
  namedBy?: string;
  screen: FunctionComponent;
}

export interface Section {
  title: string;
  icon: IconName;
  /** The minimum role required to see the section. */
  role?: Role;
  /** The main task, as a button beside the heading. */
  action?: { label: string; path: string };
  views: [View, ...View[]];
}

export const SECTIONS: Section[] = [
  {
    title: "Overview",
    icon: "gauge",
    views: [
      { path: "/", screen: Overview },
      { path: "/runbook", screen: Runbook },
    ],
  },
  {
    title: "Clients",
    icon: "chip",
    action: { label: "Connect a device", path: "/clients/connect" },
    views: [
      { path: "/clients", tab: "Sessions", screen: Clients },
      { path: "/clients/devices", tab: "Devices", screen: Devices },
      { path: "/clients/senders", tab: "Top senders", screen: Senders },
      { path: "/clients/timeline", tab: "Timeline", screen: Events },
      { path: "/clients/flapping", tab: "Flapping", screen: Flapping },
      { path: "/clients/bans", tab: "Bans", screen: Bans },
      { path: "/clients/connect", screen: Connect },
      { path: "/client", screen: Client },
    ],
  },
  {
    title: "Topics",
    icon: "tree",
    views: [
      { path: "/topics", tab: "Live tree", screen: Tree },
      { path: "/topics/messages", tab: "Publish and subscribe", screen: Messages },
      { path: "/topics/retained", tab: "Retained", screen: Retained },
      { path: "/topics/delayed", tab: "Delayed", screen: Delayed },
      { path: "/topics/subscriptions", tab: "Subscriptions", screen: Subscriptions },
      { path: "/topics/groups", tab: "Shared subscriptions", screen: SharedGroups },
    ],
  },
  {
    title: "Streams",
    icon: "waves",
    views: [
      { path: "/streams", tab: "Streams", screen: StreamList },
      { path: "/stream", namedBy: "name", screen: Stream },
    ],
  },
  {
    title: "Diagnostics",
    icon: "question",
    views: [
      { path: "/trace", tab: "Trace", screen: Trace },
      { path: "/explain", tab: "Explain a message", screen: Explain },
    ],
  },
  {
    title: "Access control",
    icon: "shield",
    views: [
      { path: "/rights/users", tab: "Users", screen: Users },
      { path: "/rights/groups", tab: "Groups", screen: Groups },
      { path: "/rights/roles", tab: "Roles", screen: Roles },
      { path: "/rights/check", tab: "Check permissions", screen: PermissionCheck },
      { path: "/rights/record", screen: RecordPage },
    ],
  },
  {
    title: "Schemas",
    icon: "braces",
    views: [
      { path: "/schemas", tab: "Active", screen: SchemaList },
      { path: "/schemas/try", tab: "Editor", screen: SchemaEditor },
      { path: "/schema", screen: Schema },
    ],
  },
  {
    title: "Rules",
    icon: "flow",
    views: [
      { path: "/rules", tab: "Rules, sinks and bridges", screen: Integrations },
      { path: "/rules/try", tab: "Test SQL", screen: SqlTest },
      { path: "/integration", screen: Integration },
    ],
  },
  {
    title: "Extensions",
    icon: "plug",
    views: [
      { path: "/extensions", tab: "Extensions", screen: ExtensionList },
      { path: "/extension", screen: Extension },
    ],
  },
  {
    title: "Certificates",
    icon: "seal",
    views: [
      { path: "/certificates", tab: "In use", screen: Certificates },
      { path: "/certificates/revoked", tab: "Revoked", screen: Revoked },
    ],
  },
  { title: "Audit", icon: "list", role: "operator", views: [{ path: "/audit", tab: "Audit", screen: Audit }] },
  {
    title: "Console users",
    icon: "key",
    role: "administrator",
    views: [{ path: "/access", tab: "Console users", screen: ConsoleUsers }],
  },
];
