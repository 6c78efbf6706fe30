// Retained and delayed messages. A payload is fetched, and audited, only when the user opens it.

import { post, type Schemas } from "../../api/client";
import { usePages, useQuery } from "../../api/query";
import { setParams, useParam, withParams } from "../../app/router";
import { bytes } from "../../text/format";
import { Dialog, FormAction } from "../../ui/Action";
import { BulkDelete, type Scope } from "../../ui/BulkDelete";
import { Export } from "../../ui/Export";
import { Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, NeedsRole } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Time } from "../../ui/Text";
import { Content } from "./Messages";

type DelayedId = Schemas["DelayedId"];
type Selection = { filter?: string; search?: string };
type Read = () => Promise<Schemas["MessageContent"] | null>;

/** Treats input with a wildcard as a topic filter, and other input as a substring search. */
function useSelection(): Selection {
  const search = useParam("search");
  if (!search) return {};
  return /(^|\/)[+#](\/|$)/.test(search) ? { filter: search } : { search };
}

/** Text selects whole topic levels by default, so that deleting `sites/old` spares `sites/oldham`. */
function deletionScopes({ filter, search }: Selection): [Scope, ...Scope[]] {
  const scope = (label: string, words: string, selection: Selection): Scope => {
    const quoted = selection.filter ?? selection.search;
    return {
      label,
      text: (
        <>
          {words}
          {quoted && (
            <>
              {" "}
              <code>
                <Name text={quoted} />
              </code>
            </>
          )}
          :
        </>
      ),
      request: (confirmed) => post("/v1/retained/delete-matching", { ...selection, confirmed }),
      list: async (limit) => (await post("/v1/retained/list", { ...selection, limit })).items.map(({ topic }) => topic),
    };
  };
  const matching = (filter: string) => scope("This topic and below", "Topics that match the filter", { filter });
  if (filter) return [matching(filter)];
  if (!search) return [scope("All", "There is no search, so every retained message matches", {})];
  const containing = scope("Any topic with this text", "Topics that contain", { search });
  return /[+#]/.test(search) ? [containing] : [matching(`${search.replace(/\/$/, "")}/#`), containing];
}

export function Retained() {
  const selection = useSelection();
  const open = useParam("open");
  const pages = usePages(
    (after?: string) => post("/v1/retained/list", { ...selection, after, limit: 50 }),
    (page) => page.more && page.items.at(-1)?.topic,
    selection,
    5000,
  );
  const tools = (
    <>
      <Search label="Search by topic or topic filter" />
      <Export
        name="retained"
        load={(after?: string) => post("/v1/retained/list", { ...selection, after, limit: 1000 })}
        rows={(page) => page.items}
        next={(page) => page.more && page.items.at(-1)?.topic}
        columns={["topic", "qos", "payload_bytes", "expires_at"]}
      />
      <BulkDelete label="Delete all matches" noun="retained message" scopes={deletionScopes(selection)}>
        These messages will be deleted from all brokers, without notifying subscribers. This cannot be undone.
      </BulkDelete>
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={pages}>
        {({ items }) => (
          <Table
            label="Retained messages"
            rows={items}
            id={(row) => row.topic}
            empty={
              <Empty title="No retained messages">
                Messages published with the RETAIN flag are stored here and sent to new subscribers.
              </Empty>
            }
            columns={[
              { title: "Topic", cell: ({ topic }) => <MessageLink topic={topic} open={topic} /> },
              { title: "QoS", minor: true, cell: (row) => row.qos },
              { title: "Size", kind: "number", cell: (row) => bytes(row.payload_bytes) },
              { title: "Expires", kind: "number", minor: true, cell: (row) => <Time seconds={row.expires_at} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: ({ topic }) => <Delete topic={topic} run={() => post("/v1/retained/delete", { topic })} />,
              },
            ]}
          />
        )}
      </Loaded>
      {open && <MessageDetails key={open} read={() => post("/v1/retained/read", { topic: open })} />}
    </Card>
  );
}

export function Delayed() {
  const selection = useSelection();
  const open = useParam("open");
  const pages = usePages(
    (after?: DelayedId) => post("/v1/delayed/list", { ...selection, after, limit: 50 }),
    (page) => page.more && page.items.at(-1)?.id,
    selection,
    5000,
  );
  return (
    <Card tools={<Search label="Search by topic or topic filter" />}>
      <Loaded query={pages}>
        {({ items }) => (
          <Table
            label="Delayed messages"
            rows={items}
            id={(row) => JSON.stringify(row.id)}
            empty={
              <Empty title="No delayed messages">
                A message to <code>$delayed/60/TOPIC</code> is delayed for 60 seconds.
              </Empty>
            }
            columns={[
              { title: "Topic", cell: ({ topic, id }) => <MessageLink topic={topic} open={JSON.stringify(id)} /> },
              { title: "Due", cell: (row) => <Time ms={row.id.due_at_ms} /> },
              { title: "Publisher", minor: true, cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "QoS", minor: true, cell: (row) => row.qos },
              { title: "Size", kind: "number", minor: true, cell: (row) => bytes(row.payload_bytes) },
              {
                title: "Actions",
                kind: "tools",
                cell: ({ topic, id }) => <Delete topic={topic} run={() => post("/v1/delayed/delete", { id })} />,
              },
            ]}
          />
        )}
      </Loaded>
      {open && (
        <MessageDetails key={open} read={async () => post("/v1/delayed/read", { id: JSON.parse(open) as DelayedId })} />
      )}
    </Card>
  );
}

function MessageLink({ topic, open }: { topic: string; open: string }) {
  return (
    <a href={withParams({ open })}>
      <Name text={topic} />
    </a>
  );
}

function MessageDetails({ read }: { read: Read }) {
  return (
    <Dialog title="Message" close={() => setParams({ open: null })}>
      <NeedsRole minRole="operator" what="Payload access">
        <Stored read={read} />
      </NeedsRole>
    </Dialog>
  );
}

function Stored({ read }: { read: Read }) {
  return (
    <Loaded query={useQuery(read, [])}>
      {(message) =>
        message ? (
          <Content {...message} user_properties={message.user_properties.map(({ name, value }) => [name, value])} />
        ) : (
          <Empty title="The message no longer exists" />
        )
      }
    </Loaded>
  );
}

function Delete({ topic, run }: { topic: string; run: () => Promise<Schemas["EntryDeleted"]> }) {
  const done = ({ deleted }: Schemas["EntryDeleted"]) =>
    deleted ? "Message deleted." : "The message was already deleted.";
  return (
    <FormAction label="Delete message" icon="bin" minRole="operator" danger submit="Delete" run={run} done={done}>
      <p>
        The message on <Name text={topic} /> will be deleted from all brokers. This cannot be undone.
      </p>
    </FormAction>
  );
}
