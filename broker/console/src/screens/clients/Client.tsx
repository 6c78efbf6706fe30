// Client details: session, permissions, queued messages and connection history.

import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, useParam } from "../../app/router";
import { bytes, count, duration, plural, words } from "../../text/format";
import { FormAction } from "../../ui/Action";
import { Checkbox } from "../../ui/Form";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, RecordLink, Time } from "../../ui/Text";
import { EffectivePermissions } from "../access-control/EffectivePermissions";
import { Expiry, Revoke } from "../Certificates";
import { Unsubscribe } from "../topics/Subscriptions";
import { Ban } from "./Bans";
import { delayOf, Presence } from "./Clients";
import { DeviceDetails, DeviceState, UserDevices } from "./Devices";
import { Diagnosis, useDiagnosis } from "./Diagnosis";
import { Timeline } from "./Events";

type Detail = Schemas["ClientDetail"];
type Device = Schemas["Device"];

const NEVER = 0xffff_ffff;

export function Client() {
  const id = useParam("id");
  const found = useQuery(() => post("/v1/all/clients/describe", { client_id: id }), id, 3000);
  const client = found.data?.client;
  const diagnosis = useDiagnosis(id).data;
  // If the name is a username, the diagnosis is about one of that user's devices.
  const ofUser = diagnosis?.user_devices ?? [];
  const device = (ofUser.length === 0 && diagnosis?.device) || undefined;
  return (
    <>
      <Heading
        title={<Name text={id} />}
        above={["/clients", "Clients"]}
        badges={
          device && !client?.connected ? (
            <DeviceState device={device} />
          ) : (
            client && <Presence connected={client.connected} />
          )
        }
      >
        <a class="button" href={href("/trace", { client: id })}>
          Trace
        </a>
        {client?.connected && <Disconnect id={id} />}
        <Ban value={id} />
        {client && <Delete client={client} />}
      </Heading>
      {ofUser.length > 0 && (
        <p>
          No client has this ID, but a user has this name. The diagnosis is for{" "}
          <ClientLink id={diagnosis?.device?.client_id} />.
        </p>
      )}
      {diagnosis && (diagnosis.device || diagnosis.verdict === "problem" || !client) && <Diagnosis found={diagnosis} />}
      <Loaded query={found}>
        {({ client }) => {
          if (client) return <Session client={client} device={device} />;
          if (ofUser.length > 0) return <UserDevices devices={ofUser} />;
          if (!device) return <Timeline clientId={id} />;
          return (
            <div class="split">
              <div class="stack">
                <Timeline clientId={id} device={device} />
                <EffectivePermissions username={device.username} clientId={id} />
              </div>
              <div class="beside">
                <DeviceDetails device={device} hasSession={false} />
              </div>
            </div>
          );
        }}
      </Loaded>
    </>
  );
}

function Disconnect({ id }: { id: string }) {
  return (
    <FormAction
      label="Disconnect"
      minRole="operator"
      submit="Disconnect"
      run={(form) => post("/v1/all/clients/disconnect", { client_id: id, drop_will: !form("will") })}
      done={({ disconnected }) => (disconnected ? "Client disconnected." : "No reachable broker has this connection.")}
    >
      <p>
        <Name text={id} /> keeps its session and can reconnect immediately.
      </p>
      <Checkbox label="Publish the will message" name="will" initial />
    </FormAction>
  );
}

function Delete({ client: { client_id, queued_messages } }: { client: Detail }) {
  return (
    <FormAction
      label="Delete session"
      minRole="operator"
      danger
      submit="Delete"
      run={() => post("/v1/clients/delete", { client_id })}
      done={({ deleted }) => (deleted ? "Session deleted." : "No reachable broker has this session.")}
    >
      <p>
        <Name text={client_id} /> loses its connection, its subscriptions and{" "}
        {plural(queued_messages, "queued message")}. This cannot be undone.
      </p>
    </FormAction>
  );
}

function Session({ client, device }: { client: Detail; device?: Device }) {
  const counters = client.connection?.counters;
  const stats = {
    ...(counters && {
      "Messages in": count(counters.messages_in),
      "Messages out": count(counters.messages_out),
      "Bytes in": bytes(counters.bytes_in),
      "Bytes out": bytes(counters.bytes_out),
    }),
    Queued: count(client.queued_messages),
    Delay: delayOf(client),
    Dropped: <Count value={client.dropped_messages} tone="bad" />,
  };
  const certificate = client.connection?.certificate;
  return (
    <>
      <Stats stats={stats} />
      <div class="split">
        <div class="stack">
          <Timeline clientId={client.client_id} device={device} />
          <ClientSubscriptions client={client} />
          <Queue client={client} />
          <EffectivePermissions username={client.username} clientId={client.client_id} />
        </div>
        <div class="stack">
          {device && <DeviceDetails device={device} hasSession />}
          <SessionDetails client={client} />
          {certificate && (
            <Card title="Certificate" tools={<Revoke certificate={certificate} />}>
              <DescriptionList
                rows={{
                  Subject: <Name text={certificate.subject} />,
                  Issuer: <Name text={certificate.issuer} />,
                  "Serial number": <code>{certificate.serial}</code>,
                  "Valid from": <Time seconds={certificate.not_before} form="full" />,
                  Expires: <Expiry certificate={certificate} />,
                }}
              />
            </Card>
          )}
        </div>
      </div>
    </>
  );
}

function SessionDetails({ client }: { client: Detail }) {
  const { connection, session_expiry_seconds: expiry, username, source, groups } = client;
  const rejected = Object.values(client.drops).reduce((rest, number) => rest - number, client.dropped_messages);
  const drops = Object.entries({ ...client.drops, schema_or_extension: rejected }).filter(([, number]) => number > 0);
  return (
    <Card title="Session">
      <DescriptionList
        rows={{
          User:
            username && !source ? (
              <RecordLink kind="user" name={username} />
            ) : (
              <Name text={username} none="anonymous" />
            ),
          "Identity provider": source,
          Groups: groups.length > 0 && (
            <span class="list">
              {groups.map((name) => (
                <RecordLink key={name} kind="group" name={name} />
              ))}
            </span>
          ),
          Authentication: connection?.authentication,
          Broker: client.broker,
          Listener: connection?.listener,
          Address: client.address,
          Protocol: connection && `MQTT ${connection.protocol}`,
          Connected: client.connected_at && <Time seconds={client.connected_at} />,
          "Last packet": connection && `${duration(connection.idle_seconds)} ago`,
          "Keep Alive":
            connection && (connection.keep_alive_seconds > 0 ? `${connection.keep_alive_seconds} s` : "none"),
          "In flight": connection && `${count(connection.in_flight)} of ${count(connection.in_flight_max)}`,
          Unsent: connection && bytes(connection.unsent_bytes),
          Storage: client.durable ? "durable (replicated)" : "in memory (one broker)",
          "Session expiry": client.expires_at ? <Time seconds={client.expires_at} /> : formatExpiry(expiry),
          Will: client.will_topic && <Name text={client.will_topic} />,
          Drops: drops.map(([reason, number]) => `${words(reason)}: ${count(number)}`).join(", "),
        }}
      />
    </Card>
  );
}

function formatExpiry(expirySeconds: number): string {
  if (expirySeconds === NEVER) return "never";
  return expirySeconds === 0 ? "on disconnect" : `${duration(expirySeconds)} after disconnect`;
}

function ClientSubscriptions({ client }: { client: Detail }) {
  const cut = client.filters.length < client.subscriptions;
  return (
    <Card
      title="Subscriptions"
      tools={
        cut && (
          <small>
            first {count(client.filters.length)} of {count(client.subscriptions)}
          </small>
        )
      }
    >
      <Table
        label="Subscriptions"
        rows={client.filters}
        id={(row) => row.filter}
        empty={<Empty title="This client has no subscriptions" />}
        columns={[
          { title: "Filter", cell: (row) => <Name text={row.filter} /> },
          { title: "QoS", cell: (row) => row.qos },
          {
            title: "Options",
            minor: true,
            cell: (row) =>
              [row.no_local && "no local", row.retain_as_published && "retain as published"].filter(Boolean).join(", "),
          },
          {
            title: "Actions",
            kind: "tools",
            cell: (row) => <Unsubscribe clientId={client.client_id} filter={row.filter} />,
          },
        ]}
      />
    </Card>
  );
}

function Queue({ client }: { client: Detail }) {
  if (client.queue.length === 0) return null;
  const note = `the oldest of ${plural(client.queued_messages, "message")}, ${bytes(client.queued_bytes)}`;
  return (
    <Card title="Queue" tools={<small>{note}</small>}>
      <Table
        label="Queue"
        rows={client.queue}
        empty={null}
        columns={[
          { title: "Topic", cell: (row) => <Name text={row.topic} /> },
          { title: "QoS", cell: (row) => row.qos },
          { title: "Size", kind: "number", cell: (row) => bytes(row.payload_bytes) },
          { title: "Expires", kind: "number", cell: (row) => <Time seconds={row.expires_at} /> },
        ]}
      />
    </Card>
  );
}
