// Lists subscriptions and shared subscriptions.

import { post, type Schemas } from "../../api/client";
import { usePages } from "../../api/query";
import { useParam, withParams } from "../../app/router";
import { count } from "../../text/format";
import { FormAction } from "../../ui/Action";
import { Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, Status, Tag } from "../../ui/Text";
import { Presence } from "../clients/Clients";

export function Unsubscribe({ clientId, filter }: { clientId: string; filter: string }) {
  return (
    <FormAction
      label="Delete subscription"
      icon="bin"
      minRole="operator"
      danger
      submit="Delete"
      run={() => post("/v1/subscriptions/delete", { client_id: clientId, filter })}
      done={({ deleted }) => (deleted ? "Subscription deleted." : "No reachable broker has this subscription.")}
    >
      <p>
        <Name text={clientId} /> receives no further messages for <Name text={filter} /> until it subscribes again. MQTT
        cannot notify the client of this change.
      </p>
    </FormAction>
  );
}

export function Subscriptions() {
  const query = { search: useParam("search") || null, topic: useParam("topic") || null, limit: 50 };
  const pages = usePages(
    (last?: Schemas["SubscriptionSummary"]) =>
      post("/v1/subscriptions/list", { ...query, after: last && { client_id: last.client_id, filter: last.filter } }),
    (page) => page.more && page.items.at(-1),
    query,
    10_000,
  );
  const tools = (
    <>
      <Search label="Search filter, client or user" />
      <Search label="Filter by matching topic" param="topic" />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ items }) => (
          <Table
            label="Subscriptions"
            rows={items}
            id={(row) => JSON.stringify([row.client_id, row.filter])}
            empty={
              <Empty title="No subscriptions">
                Without subscribers, messages reach only rules and bridges. Retained messages are still stored.
              </Empty>
            }
            columns={[
              { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "Filter", cell: (row) => <Name text={row.filter} /> },
              { title: "QoS", minor: true, cell: (row) => row.qos },
              { title: "State", minor: true, cell: (row) => <Presence connected={row.connected} /> },
              { title: "Session", minor: true, cell: (row) => row.durable && <Tag>durable</Tag> },
              { title: "Broker", minor: true, cell: (row) => <Name text={row.broker} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: (row) => <Unsubscribe clientId={row.client_id} filter={row.filter} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}

export function SharedGroups() {
  const search = useParam("search") || null;
  const chosen = useParam("group");
  const pages = usePages(
    (after?: string) => post("/v1/groups/list", { search, after, limit: 50 }),
    (page) => page.more && page.items.at(-1)?.filter,
    search,
    5000,
  );
  const groups = pages.data?.items ?? [];
  const group = groups.find(({ filter }) => filter === chosen) ?? groups[0];
  return (
    <div class={group && "split even"}>
      <Card tools={<Search label="Search groups" />}>
        <Loaded query={pages}>
          {({ items }) => (
            <Table
              label="Shared subscriptions"
              rows={items}
              id={(row) => row.filter}
              isChosen={(row) => row === group}
              empty={
                <Empty title="No shared subscriptions">
                  Clients that subscribe to <code>$share/NAME/FILTER</code> share its messages.
                </Empty>
              }
              columns={[
                {
                  title: "Group",
                  cell: ({ filter }) => (
                    <a href={withParams({ group: filter })}>
                      <Name text={filter} />
                    </a>
                  ),
                },
                {
                  title: "Connected",
                  cell: (row) => (
                    <Status tone={row.connected_count > 0 ? "good" : "bad"}>
                      {count(row.connected_count)} of {count(row.member_count)}
                    </Status>
                  ),
                },
                { title: "Backlog", kind: "number", cell: (row) => <Count value={row.backlog} /> },
              ]}
            />
          )}
        </Loaded>
      </Card>
      {group && <Members group={group} />}
    </div>
  );
}

function Members({ group }: { group: Schemas["SharedGroup"] }) {
  return (
    <Card title="Members" tools={<Name text={group.name} />}>
      <Table
        label="Members"
        rows={group.members}
        id={(row) => row.client_id}
        empty={<Empty title="No members" />}
        columns={[
          { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
          { title: "State", cell: (row) => <Presence connected={row.connected} /> },
          { title: "Broker", minor: true, cell: (row) => <Name text={row.broker} /> },
          { title: "Backlog", kind: "number", cell: (row) => <Count value={row.backlog} /> },
          {
            title: "Actions",
            kind: "tools",
            cell: (row) => <Unsubscribe clientId={row.client_id} filter={group.filter} />,
          },
        ]}
      />
    </Card>
  );
}
