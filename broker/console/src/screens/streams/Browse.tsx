// Searches a stream by time, topic and payload, newest first. Payload access is audited, so it polls only on request.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { usePages, useQuery } from "../../api/query";
import { setParams, useParam, withParams } from "../../app/router";
import { useHasRole } from "../../app/session";
import { bytes, stamp } from "../../text/format";
import { asText, fromBase64 } from "../../text/payload";
import { Dialog } from "../../ui/Action";
import { Export } from "../../ui/Export";
import { Choice, Field, Form, Search, Submit, submitQuery, type Values } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { PayloadLine } from "../../ui/Payload";
import { Empty, Loaded, NeedsRole } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Time } from "../../ui/Text";
import { Content } from "../topics/Messages";
import { START_FORMS, toStart, toTyped } from "./position";
import { type Selection, Series } from "./Series";

const PAGE = { limit: 25, payload_bytes_max: 16_384 };
const FOLLOW_MS = 2000;
const OPENED_BYTES_MAX = 1 << 20;
const RANGES = [
  ["-1m", "1m"],
  ["-15m", "15m"],
  ["-1h", "1h"],
  ["-24h", "24h"],
  ["", "All"],
] as const;

export function Browse({ name, isChart }: { name: string; isChart: boolean }) {
  const selection = {
    name,
    start: useParam("start") || null,
    end: useParam("end") || null,
    filter: useParam("filter") || null,
  };
  const open = useParam("open");
  const [text, isFollowing] = [useParam("search"), useParam("follow") !== ""];
  const load = (next?: string) =>
    post("/v1/streams/search", { ...selection, ...PAGE, text, end: next ?? selection.end });
  const pages = usePages(load, (page) => page.next, [selection, text], isFollowing ? FOLLOW_MS : undefined);
  const tools = (
    <>
      {useHasRole("operator") && <Search label="Search payloads" />}
      <button type="button" aria-pressed={isFollowing} onClick={() => setParams({ follow: isFollowing ? null : "on" })}>
        {isFollowing ? "Stop following" : "Follow"}
      </button>
      <Export
        name={name}
        load={(next?: string) =>
          post("/v1/streams/search", { ...selection, limit: 1000, text, end: next ?? selection.end })
        }
        rows={(page) => page.messages.map(exported)}
        next={(page) => page.next}
        columns={[
          "id",
          "time_ms",
          "topic",
          "client_id",
          "username",
          "qos",
          "payload_bytes",
          "payload",
          "payload_base64",
        ]}
      />
    </>
  );
  return (
    <>
      <Selector {...selection} />
      {isChart ? (
        <Card title="Chart">
          <NeedsRole minRole="operator" what="Charting payload values">
            <Series selection={selection} samples={pages.data?.messages ?? []} />
          </NeedsRole>
        </Card>
      ) : (
        <Card title="Messages" tools={tools}>
          <Loaded query={pages}>{(page) => <Rows {...page} />}</Loaded>
        </Card>
      )}
      {open && (
        <Dialog title={`Message ${Number(open)}`} close={() => setParams({ open: null })}>
          <NeedsRole minRole="operator" what="Payload access">
            <MessageDetails name={name} id={Number(open)} />
          </NeedsRole>
        </Dialog>
      )}
    </>
  );
}

/** A payload that is not UTF-8 is exported in base64. */
function exported({ payload, ...message }: Schemas["StreamMessage"]) {
  const text = payload ? asText(fromBase64(payload.base64)) : undefined;
  return {
    ...message,
    time_ms: message.id / 1000,
    payload: text,
    payload_base64: text === undefined ? payload?.base64 : undefined,
  };
}

function Selector({ start, end, filter }: Selection) {
  const show = (form: Values) =>
    submitQuery({ start: toStart(form("start")), end: toStart(form("end")), filter: form("filter") });
  // On a phone, the fields would push the messages off the screen.
  const [isOpen, setOpen] = useState(
    () => innerWidth > 760 || Boolean(end || filter) || !RANGES.some(([range]) => range === (start ?? "")),
  );
  const ranges = (
    <Choice<string>
      label="Range"
      options={RANGES}
      value={end ? "other" : (start ?? "")}
      choose={(start) => submitQuery({ start, end: null })}
    />
  );
  if (!isOpen) {
    return (
      <div class="tools">
        {ranges}
        <button type="button" onClick={() => setOpen(true)}>
          Time and topic
        </button>
      </div>
    );
  }
  return (
    <Card title="Time and topic" tools={ranges}>
      <Form key={JSON.stringify([start, end, filter])} inline run={show}>
        <Field label="From" name="start" initial={toTyped(start ?? "")} placeholder="first" />
        <Field label="Until" name="end" initial={toTyped(end ?? "")} placeholder="latest" />
        <Field label="Topic filter" name="filter" initial={filter} placeholder="#" />
        <Submit>Show</Submit>
        <small class="whole">{START_FORMS}</small>
      </Form>
    </Card>
  );
}

function Rows({ messages, next }: Schemas["StreamMatches"]) {
  const empty = next ? (
    <Empty title="No match so far">The search has reached {stamp(Number(next) / 1000)}. Select Next to continue.</Empty>
  ) : (
    <Empty title="No messages">No stored message matches this search.</Empty>
  );
  const canViewPayloads = useHasRole("operator");
  return (
    <Table
      label="Messages"
      rows={messages}
      id={(row) => row.id}
      empty={empty}
      columns={[
        { title: "Time", cell: ({ id }) => <Time ms={id / 1000} form="full" /> },
        {
          title: "Topic",
          cell: ({ id, topic }) => (
            <a href={withParams({ open: String(id) })}>
              <Name text={topic} />
            </a>
          ),
        },
        { title: "Publisher", minor: true, cell: (row) => <ClientLink id={row.client_id} /> },
        { title: "Size", kind: "number", minor: true, cell: (row) => bytes(row.payload_bytes) },
        canViewPayloads && {
          title: "Payload",
          minor: true,
          cell: ({ payload }) => payload && <PayloadLine payload={payload} />,
        },
      ]}
    />
  );
}

function MessageDetails({ name, id }: { name: string; id: number }) {
  const request = { name, start: String(id - 1), end: String(id), payload_bytes_max: OPENED_BYTES_MAX };
  return (
    <Loaded query={useQuery(() => post("/v1/streams/read", request), request)}>
      {({ messages: [message] }) =>
        message?.payload ? (
          <Content
            {...message}
            payload={message.payload}
            publisher={message.client_id}
            user_properties={message.user_properties.map(({ name, value }) => [name, value])}
          />
        ) : (
          <Empty title="The message no longer exists" />
        )
      }
    </Loaded>
  );
}
