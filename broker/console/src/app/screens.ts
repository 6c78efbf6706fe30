// The route table. Add an entry here for each new screen.

import type { FunctionComponent } from "preact";
import { Access } from "../screens/Access";
import { Audit } from "../screens/Audit";
import { Certificates, Revoked } from "../screens/Certificates";
import { Bans } from "../screens/clients/Bans";
import { Client } from "../screens/clients/Client";
import { Clients } from "../screens/clients/Clients";
import { Events, Flapping } from "../screens/clients/Events";
import { Extension } from "../screens/extensions/Extension";
import { ExtensionList } from "../screens/extensions/ExtensionList";
import { Overview } from "../screens/Overview";
import { Check } from "../screens/rights/Check";
import { RecordPage } from "../screens/rights/Record";
import { Groups, Roles, Users } from "../screens/rights/Records";
import { Integration } from "../screens/rules/Integration";
import { Integrations } from "../screens/rules/Integrations";
import { Trial } from "../screens/rules/Trial";
import { Draft } from "../screens/schemas/Draft";
import { Schema } from "../screens/schemas/Schema";
import { SchemaList } from "../screens/schemas/SchemaList";
import { Stream } from "../screens/streams/Stream";
import { StreamList } from "../screens/streams/StreamList";
import { Messages } from "../screens/topics/Messages";
import { Delayed, Retained } from "../screens/topics/Stored";
import { SharedGroups, Subscriptions } from "../screens/topics/Subscriptions";
import { Tree } from "../screens/topics/Tree";
import { Explain } from "../screens/why/Explain";
import { Trace } from "../screens/why/Trace";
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
  views: [View, ...View[]];
}

export const SECTIONS: Section[] = [
  { title: "Overview", icon: "gauge", views: [{ path: "/", screen: Overview }] },
  {
    title: "Clients",
    icon: "chip",
    views: [
      { path: "/clients", tab: "Sessions", screen: Clients },
      { path: "/clients/timeline", tab: "Timeline", screen: Events },
      { path: "/clients/flapping", tab: "Flapping", screen: Flapping },
      { path: "/clients/bans", tab: "Bans", screen: Bans },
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
      { path: "/rights/check", tab: "Check permissions", screen: Check },
      { path: "/rights/record", screen: RecordPage },
    ],
  },
  {
    title: "Schemas",
    icon: "braces",
    views: [
      { path: "/schemas", tab: "Active", screen: SchemaList },
      { path: "/schemas/try", tab: "Editor", screen: Draft },
      { path: "/schema", screen: Schema },
    ],
  },
  {
    title: "Rules",
    icon: "flow",
    views: [
      { path: "/rules", tab: "Rules, sinks and bridges", screen: Integrations },
      { path: "/rules/try", tab: "Test SQL", screen: Trial },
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
    views: [{ path: "/access", tab: "Console users", screen: Access }],
  },
];
