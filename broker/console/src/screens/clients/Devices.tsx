// The device registry: presence, last seen, last published and the last refusal.

import { type Body, post, type Schemas } from "../../api/client";
import { usePages } from "../../api/query";
import { href, setParams, useChoice, useParam } from "../../app/router";
import { count, plural, words } from "../../text/format";
import { Export } from "../../ui/Export";
import { Choice, Search } from "../../ui/Form";
import { Card, DescriptionList } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { type Column, Table } from "../../ui/Table";
import { ClientLink, Name, RecordLink, Sentence, Status, Tag, Time } from "../../ui/Text";
import { Presence } from "./Clients";

type Device = Schemas["Device"];

const FILTERS = {
  all: {},
  online: { online: true },
  offline: { online: false },
  silent: { not_published_for_seconds: 86_400 },
  unseen: { not_seen_for_seconds: 86_400 },
  refused: { only_refused: true },
};

const PAGE_ROWS = 50;
/** The brokers list devices only by client ID, so other orders sort the largest page that they return. */
const SORTED_MAX = 1000;

/** The longest silence and the newest current refusal come first. */
const SORT_KEYS = {
  seen: (device: Device) => device.last_seen_ms,
  published: (device: Device) => device.last_published_ms ?? 0,
  refusal: (device: Device) => (device.is_refusal_current ? -(device.refusal?.at_ms ?? 0) : 0),
};
type Order = "id" | keyof typeof SORT_KEYS;

export const REFUSALS: Record<Schemas["RefusalKind"], string> = {
  connect: "Connection rejected",
  publish: "Publish denied",
  subscribe: "Subscription denied",
  receive: "Delivery denied",
  validation: "Message rejected",
  quota: "Quota reached",
  packet_size: "Packet too large",
  taken_over: "Taken over",
  queue_full: "Queue full",
  no_subscribers: "No subscribers",
  closed: "Connection closed",
};

/** A refusal in a few words: its kind, and its topic or else its reason. */
export function refusalText({ kind, topic, rule }: Schemas["DeviceRefusal"]): string {
  return [REFUSALS[kind], topic ?? rule].filter(Boolean).join(": ");
}

/** For a sorted list, the cursor is an offset. */
async function loadPage(query: Body<"/v1/devices/list">, order: Order, after?: string) {
  const isSorted = order !== "id";
  const page = await post(
    "/v1/devices/list",
    isSorted ? { ...query, limit: SORTED_MAX } : { ...query, after, limit: PAGE_ROWS },
  );
  const total = page.devices.length + page.more;
  if (!isSorted) return { ...page, total, unsorted: 0 };
  const [key, start] = [SORT_KEYS[order], Number(after ?? 0)];
  const devices = page.devices.toSorted((one, other) => key(one) - key(other)).slice(start, start + PAGE_ROWS);
  const next = start + PAGE_ROWS < page.devices.length ? String(start + PAGE_ROWS) : null;
  return { ...page, devices, next, total, unsorted: page.more };
}

function exported(device: Device) {
  const { refusal } = device;
  return {
    ...device,
    online: device.is_state_unknown ? null : device.online,
    refusal: refusal?.kind,
    refused_at_ms: refusal?.at_ms,
    refusal_topic: refusal?.topic,
    refusal_rule: refusal?.rule,
    refusal_is_current: refusal && device.is_refusal_current,
  };
}

export function Devices() {
  const search = useParam("search");
  const only = useChoice("only", ["all", "online", "offline", "silent", "unseen", "refused"]);
  const order = useChoice("order", ["id", "seen", "published", "refusal"]);
  const query = { search, ...FILTERS[only] };
  const pages = usePages(
    (after?: string) => loadPage(query, order, after),
    (page) => page.next,
    [query, order],
    5000,
  );
  const by = (key: Order) =>
    ({
      isOn: order === key,
      direction: key === "refusal" ? "descending" : "ascending",
      choose: () => setParams({ order: key }),
    }) as const;
  const tools = (
    <>
      <Search label="Search client ID or username" />
      {pages.data && !pages.back && <small>{plural(pages.data.total, "device")}</small>}
      <Choice
        label="Devices"
        options={[
          ["all", "All"],
          ["online", "Online"],
          ["offline", "Offline"],
          ["silent", "Silent for a day"],
          ["unseen", "Not seen for a day"],
          ["refused", "Refused"],
        ]}
        value={only}
        choose={(only) => setParams({ only })}
      />
      <Export
        name="devices"
        load={(after?: string) => post("/v1/devices/list", { ...query, after, limit: 1000 })}
        rows={(page) => page.devices.map(exported)}
        next={(page) => page.next}
        columns={[
          "client_id",
          "username",
          "address",
          "online",
          "since_ms",
          "last_seen_ms",
          "disconnect_reason",
          "refusal",
          "refused_at_ms",
          "refusal_topic",
          "refusal_rule",
          "refusal_is_current",
          "refusal_reason",
          "last_published_ms",
        ]}
      />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ devices, enabled, unsorted }) => (
          <>
            {unsorted > 0 && (
              <Notice tone="info">
                Only the first {count(SORTED_MAX)} devices by client ID are sorted, and {count(unsorted)} more are not
                shown. Narrow the search, or export all matches.
              </Notice>
            )}
            <Table
              label="Devices"
              rows={devices}
              id={(row) => row.client_id}
              empty={
                enabled ? (
                  <Empty title={search || only !== "all" ? "No matching devices" : "No device has connected yet"}>
                    A device is registered when its first connection is accepted. The{" "}
                    <a href={href("/clients/timeline", { search })}>timeline</a> shows failed attempts.
                  </Empty>
                ) : (
                  <Empty title="The device registry is disabled">
                    Set <code>devices.enabled</code> in the broker configuration to record when each device was last
                    seen.
                  </Empty>
                )
              }
              columns={columnsOf(by)}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function columnsOf(by?: (order: Order) => Column<Device>["order"]): Column<Device>[] {
  return [
    {
      title: "Client",
      order: by?.("id"),
      cell: (row) => (
        <>
          <ClientLink id={row.client_id} />
          {row.refusal && row.is_refusal_current && (
            <small class="narrow-only toned warn">{REFUSALS[row.refusal.kind]}</small>
          )}
        </>
      ),
    },
    { title: "State", cell: (row) => <DeviceState device={row} /> },
    { title: "Last seen", order: by?.("seen"), cell: (row) => <Time ms={row.last_seen_ms} /> },
    {
      title: "Last published",
      minor: true,
      order: by?.("published"),
      cell: (row) => <Time ms={row.last_published_ms} />,
    },
    { title: "User", minor: true, cell: (row) => <Name text={row.username} /> },
    { title: "Last disconnect", minor: true, cell: (row) => words(row.disconnect_reason ?? "") },
    {
      title: "Last refusal",
      kind: "prose",
      minor: true,
      order: by?.("refusal"),
      cell: (row) => <LastRefusal device={row} />,
    },
  ];
}

export function DeviceState({ device }: { device: Device }) {
  if (device.is_state_unknown) return <Status tone="warn">Unknown</Status>;
  return (
    <>
      <Presence connected={device.online} />{" "}
      {device.alerts?.map((alert) => (
        <Tag key={alert} tone="warn">
          {alert} alert
        </Tag>
      ))}
    </>
  );
}

function LastRefusal({ device: { refusal, is_refusal_current } }: { device: Device }) {
  if (!refusal) return null;
  return (
    <span class={is_refusal_current ? undefined : "faint"}>
      {is_refusal_current ? <Tag tone="warn">Current</Tag> : <Tag>Resolved</Tag>}{" "}
      <Sentence text={refusalText(refusal)} />{" "}
      <small>
        (<Time ms={refusal.at_ms} />)
      </small>
    </span>
  );
}

/** The registry's entry, which outlasts a session. */
export function DeviceDetails({ device, hasSession }: { device: Device; hasSession: boolean }) {
  const { username } = device;
  return (
    <Card title="Device">
      <DescriptionList
        rows={{
          State: (
            <>
              <DeviceState device={device} />{" "}
              {!device.is_state_unknown && (
                <small>
                  <Time ms={device.since_ms} />
                </small>
              )}
            </>
          ),
          User:
            !hasSession &&
            (username ? <RecordLink kind="user" name={username} /> : <Name text={null} none="anonymous" />),
          "Last address": !hasSession && device.address,
          "Last seen": <Time ms={device.last_seen_ms} />,
          "Last published": device.last_published_ms ? <Time ms={device.last_published_ms} /> : "No message is known",
          "Last disconnect": words(device.disconnect_reason ?? ""),
          Session: !hasSession && !device.online && "None is stored",
        }}
      />
    </Card>
  );
}

export function UserDevices({ devices }: { devices: Device[] }) {
  return (
    <Card title="Devices of this user">
      <Table
        label="Devices of this user"
        rows={devices}
        id={(row) => row.client_id}
        empty={null}
        columns={columnsOf()}
      />
    </Card>
  );
}
