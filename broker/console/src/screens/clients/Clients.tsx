// The sessions of the whole cluster.

import { post, type Schemas } from "../../api/client";
import { usePages } from "../../api/query";
import { href, setParams, useChoice, useParam } from "../../app/router";
import { duration, plural } from "../../text/format";
import { BulkDelete, type Scope } from "../../ui/BulkDelete";
import { Export } from "../../ui/Export";
import { Choice, Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, Status, Tag, Time } from "../../ui/Text";

type Summary = Schemas["ClientSummary"];

export function Presence({ connected }: { connected: boolean }) {
  return <Status tone={connected ? "good" : "plain"}>{connected ? "Connected" : "Offline"}</Status>;
}

export function delayOf({ waiting_since }: Pick<Summary, "waiting_since">): string {
  return waiting_since == null ? "–" : duration(Math.max(0, Date.now() / 1000 - waiting_since));
}

function deletionScope(search: string | null): Scope {
  return {
    label: "Offline sessions",
    text: search ? (
      <>
        Offline sessions whose client ID, username or address contains{" "}
        <code>
          <Name text={search} />
        </code>
        :
      </>
    ) : (
      "There is no search, so every offline session matches:"
    ),
    request: (confirmed) => post("/v1/clients/delete-offline", { search, confirmed }),
    list: async (limit) =>
      (await post("/v1/all/clients/list", { search, connected: false, limit })).clients.map((it) => it.client_id),
  };
}

export function Clients() {
  const search = useParam("search");
  const order = useChoice("order", ["id", "queue", "drops", "delay"]);
  const state = useChoice("state", ["all", "connected", "away"]);
  const query = { search: search || null, order, connected: state === "all" ? null : state === "connected", limit: 50 };
  const pages = usePages(
    (after?: Summary) => post("/v1/all/clients/list", { ...query, after }),
    (page) => page.more > 0 && page.clients.at(-1),
    query,
    5000,
  );
  const by = (key: typeof order) =>
    ({
      isOn: order === key,
      direction: key === "id" ? "ascending" : "descending",
      choose: () => setParams({ order: key }),
    }) as const;
  const tools = (
    <>
      <Search label="Search client ID, username or address" />
      {pages.data && !pages.back && <small>{plural(pages.data.clients.length + pages.data.more, "session")}</small>}
      <Choice
        label="State"
        options={[
          ["all", "All"],
          ["connected", "Connected"],
          ["away", "Offline"],
        ]}
        value={state}
        choose={(state) => setParams({ state })}
      />
      <Export
        name="clients"
        load={(after?: Summary) => post("/v1/all/clients/list", { ...query, order: "id", after, limit: 5000 })}
        rows={(page) => page.clients}
        next={(page) => page.more > 0 && page.clients.at(-1)}
        columns={[
          "client_id",
          "username",
          "connected",
          "broker",
          "address",
          "connected_at",
          "expires_at",
          "queued_messages",
          "dropped_messages",
        ]}
      />
      {state === "away" && (
        <BulkDelete label="Delete all matches" noun="offline session" scopes={[deletionScope(query.search)]}>
          These sessions lose their subscriptions and queued messages. This cannot be undone.
        </BulkDelete>
      )}
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ clients }) => (
          <Table
            label="Sessions"
            rows={clients}
            id={(row) => row.client_id}
            empty={
              <Empty title={search || state !== "all" ? "No matching sessions" : "No sessions"}>
                A clean session ends with its connection, but its{" "}
                <a href={href("/clients/devices", { search })}>device</a> stays listed. The{" "}
                <a href={href("/clients/timeline", { search })}>timeline</a> shows failed connection attempts and their
                reasons.
              </Empty>
            }
            columns={[
              { title: "Client", order: by("id"), cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "State", cell: (row) => <Presence connected={row.connected} /> },
              { title: "User", minor: true, cell: (row) => <Name text={row.username} /> },
              { title: "Session", minor: true, cell: (row) => row.durable && <Tag>durable</Tag> },
              { title: "Broker", minor: true, cell: (row) => <Name text={row.broker} /> },
              { title: "Address", minor: true, cell: (row) => <Name text={row.address} /> },
              { title: "Connected since", minor: true, cell: (row) => <Time seconds={row.connected_at} /> },
              {
                title: "Subscriptions",
                kind: "number",
                minor: true,
                cell: (row) => <Count value={row.subscriptions} />,
              },
              {
                title: "Queue",
                kind: "number",
                order: by("queue"),
                cell: (row) => <Count value={row.queued_messages} />,
              },
              {
                title: "Drops",
                kind: "number",
                order: by("drops"),
                cell: (row) => <Count value={row.dropped_messages} tone="bad" />,
              },
              { title: "Delay", kind: "number", order: by("delay"), cell: delayOf },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
