// The device registry: presence, last seen, and why a device is silent.

import { post, type Schemas } from "../../api/client";
import { usePages, useQuery } from "../../api/query";
import { href, setParams, useChoice, useParam } from "../../app/router";
import { plural, words } from "../../text/format";
import { Export } from "../../ui/Export";
import { Choice, Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Sentence, Time } from "../../ui/Text";
import { Presence } from "./Clients";

const FILTERS = {
  all: {},
  offline: { online: false },
  silent: { not_seen_for_seconds: 86_400 },
  refused: { only_refused: true },
};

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

export function Devices() {
  const search = useParam("search");
  const only = useChoice("only", ["all", "offline", "silent", "refused"]);
  const query = { search, ...FILTERS[only], limit: 50 };
  const pages = usePages(
    (after?: string) => post("/v1/devices/list", { ...query, after }),
    (page) => page.next,
    query,
    5000,
  );
  const tools = (
    <>
      <Search label="Search client ID or username" />
      {pages.data && !pages.back && <small>{plural(pages.data.devices.length + pages.data.more, "device")}</small>}
      <Choice
        label="Devices"
        options={[
          ["all", "All"],
          ["offline", "Offline"],
          ["silent", "Silent for a day"],
          ["refused", "Refused"],
        ]}
        value={only}
        choose={(only) => setParams({ only })}
      />
      <Export
        name="devices"
        load={(after?: string) => post("/v1/devices/list", { ...query, after, limit: 1000 })}
        rows={(page) =>
          page.devices.map((it) => ({ ...it, refusal: it.refusal?.kind, refused_at_ms: it.refusal?.at_ms }))
        }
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
        ]}
      />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ devices, enabled }) => (
          <Table
            label="Devices"
            rows={devices}
            id={(row) => row.client_id}
            empty={
              enabled ? (
                <Empty title={search || only !== "all" ? "No matching devices" : "No device has connected yet"}>
                  A device is registered when its first connection is accepted. The{" "}
                  <a href={href("/clients/timeline", { search })}>timeline</a> shows failed attempts.{" "}
                  <a href={href("/clients/connect")}>Connect a device</a>.
                </Empty>
              ) : (
                <Empty title="The device registry is disabled">
                  Set <code>devices.enabled</code> in the broker configuration to record when each device was last seen.
                </Empty>
              )
            }
            columns={[
              { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "State", cell: (row) => <Presence connected={row.online} /> },
              { title: "Last seen", cell: (row) => <Time ms={row.last_seen_ms} /> },
              { title: "User", minor: true, cell: (row) => <Name text={row.username} /> },
              { title: "Last disconnect", minor: true, cell: (row) => words(row.disconnect_reason ?? "") },
              {
                title: "Last refusal",
                minor: true,
                cell: ({ refusal }) =>
                  refusal && (
                    <>
                      {REFUSALS[refusal.kind]}{" "}
                      <small>
                        <Time ms={refusal.at_ms} />
                      </small>
                    </>
                  ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

/** A client's latest refusal and dormant subscriptions, or when an offline one was last seen. */
export function Diagnosis({ clientId }: { clientId: string }) {
  const { data } = useQuery(() => post("/v1/devices/describe", { client_id: clientId }), clientId, 3000);
  const isSilenced = Boolean(data?.refusal ?? data?.dormant_subscriptions?.length);
  if (!data || (!isSilenced && data.device?.online !== false)) return null;
  const { device, refusal, summary } = data;
  return (
    <Notice tone={isSilenced ? "warn" : "info"}>
      <Sentence text={summary} />
      {refusal && (
        <>
          {" "}
          (<Time ms={refusal.at_ms} />)
        </>
      )}
      {device && (
        <>
          . Last seen: <Time ms={device.last_seen_ms} />
        </>
      )}
    </Notice>
  );
}
