// Traces the packets of a client or topic on all brokers, with the matching ACL rule.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { LIVE_ITEMS_MAX, useLive } from "../../api/query";
import { useParam } from "../../app/router";
import { useHasRole } from "../../app/session";
import { csvRows, downloadCsv } from "../../text/download";
import { count } from "../../text/format";
import { Dialog } from "../../ui/Action";
import { Checkbox, Field, QueryForm } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Payload, PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, LiveTools } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, RecordLink, Sentence, Tag, Time, type Tone } from "../../ui/Text";

const COLUMNS: (keyof Schemas["TraceEvent"])[] = [
  "at_ms",
  "broker",
  "client_id",
  "direction",
  "packet",
  "topic",
  "qos",
  "verdict",
  "why",
  "role",
  "origin",
];

const TONES: Record<Schemas["TraceVerdict"], Tone | undefined> = {
  allowed: "good",
  refused: "bad",
  queued: "info",
  dropped: "warn",
  none: undefined,
};

/** Rendering more rows on every poll would stall the page. */
const ROWS_MAX = 100;

export function Trace() {
  const canViewPayloads = useHasRole("operator");
  const target = {
    client_id: useParam("client") || null,
    topic: useParam("topic") || null,
    payloads: useParam("payloads") !== "" && canViewPayloads,
  };
  return (
    <>
      <Card>
        <QueryForm names={["client", "topic", "payloads"]} submit="Trace">
          <Field label="Client ID" name="client" initial={target.client_id} placeholder="pump-17" />
          <Field label="Or a topic filter" name="topic" initial={target.topic} placeholder="plant/+/alarm" />
          {canViewPayloads && <Checkbox label="Include payloads" name="payloads" initial={target.payloads} />}
        </QueryForm>
      </Card>
      {Boolean(target.client_id) !== Boolean(target.topic) ? (
        <Packets key={JSON.stringify(target)} target={target} />
      ) : (
        <Card>
          <Empty
            title={target.topic ? "Enter either a client ID or a topic, not both" : "Enter a client ID or a topic"}
          >
            A trace shows each packet on all brokers, with the rule that allowed or refused it. The client need not be
            connected yet.
          </Empty>
        </Card>
      )}
    </>
  );
}

function Packets({ target }: { target: { client_id: string | null; topic: string | null; payloads: boolean } }) {
  const live = useLive(
    (id, cursor) => post("/v1/traces/poll", { ...target, id, cursor }),
    (page) => page.events,
  );
  const [shown, show] = useState<{ topic?: string | null; payload: Schemas["Payload"] }>();
  const save = () => downloadCsv("trace", COLUMNS, [csvRows(live.items.toReversed(), COLUMNS)]);
  const tools = (
    <>
      <LiveTools live={live} />
      <button type="button" onClick={save}>
        Download
      </button>
    </>
  );
  return (
    <Card title="Packets" tools={tools}>
      <LiveNotices live={live} />
      <Table
        label="Packets"
        rows={live.items.slice(0, ROWS_MAX)}
        id={(row) => row}
        empty={!live.error && <Empty title="Waiting for a packet">No matching packets since the trace started.</Empty>}
        columns={[
          { title: "Time", minor: true, cell: (row) => <Time ms={row.at_ms} form="clock" /> },
          !target.client_id && { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
          {
            title: "Packet",
            cell: ({ direction, packet, qos, retain }) => (
              <>
                <small>{direction}</small> <code>{packet}</code>{" "}
                <small>{[qos != null && `QoS ${qos}`, retain && "retain"].filter(Boolean).join(", ")}</small>
              </>
            ),
          },
          { title: "Topic", cell: (row) => <Name text={row.topic} none="" /> },
          { title: "Result", cell: ({ verdict }) => TONES[verdict] && <Tag tone={TONES[verdict]}>{verdict}</Tag> },
          {
            title: "Reason",
            kind: "prose",
            cell: ({ why, role, origin }) => (
              <>
                <Sentence text={why} />{" "}
                {role && (
                  <small>
                    <RecordLink kind="role" name={role} text={origin || undefined} />
                  </small>
                )}
              </>
            ),
          },
          target.payloads && {
            title: "Payload",
            cell: ({ topic, payload }) =>
              payload && (
                <button type="button" class="link" onClick={() => show({ topic, payload })}>
                  <PayloadLine payload={payload} />
                </button>
              ),
          },
          { title: "Broker", minor: true, cell: (row) => row.broker },
        ]}
      />
      {live.items.length > ROWS_MAX && (
        <p class="faint note">
          Showing the latest {ROWS_MAX} packets. The download contains up to {count(LIVE_ITEMS_MAX)}.
        </p>
      )}
      {shown && (
        <Dialog title="Payload" close={() => show(undefined)}>
          <Payload {...shown} />
        </Dialog>
      )}
    </Card>
  );
}
