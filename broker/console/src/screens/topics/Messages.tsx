// Publishes and subscribes from the page.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useLive } from "../../api/query";
import { href, setParams, useParam } from "../../app/router";
import { duration, precise, visible } from "../../text/format";
import { fromBase64, fromHex, numbersIn, toBase64 } from "../../text/payload";
import { Dialog, showToast } from "../../ui/Action";
import { Chart } from "../../ui/Chart";
import { Checkbox, Choice, Field, Form, QueryForm, Select, Submit, type Values } from "../../ui/Form";
import { Card, DescriptionList } from "../../ui/Layout";
import { Payload, PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, LiveTools, NeedsRole } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Time } from "../../ui/Text";

type Message = Schemas["WatchedMessage"];

const CHART_POINTS_MAX = 200;

export function useWatch(filter: string) {
  return useLive(
    (id, cursor) => post("/v1/messages/watch", { id, filter, cursor }),
    (page) => page.messages,
  );
}

export function Messages() {
  const filter = useParam("filter");
  return (
    <NeedsRole minRole="operator" what="Publishing or subscribing">
      <div class="split">
        <div class="stack">
          <Card title="Subscribe">
            <QueryForm names={["filter"]} submit="Subscribe">
              <Field label="Topic filter" name="filter" initial={filter} placeholder="plant/+/temperature" required />
            </QueryForm>
          </Card>
          {filter ? (
            <Watch key={filter} filter={filter} />
          ) : (
            <Card>
              <Empty title="Enter a topic filter to see messages">
                This view shows new messages from all brokers. The audit trail records your access.
              </Empty>
            </Card>
          )}
        </div>
        <Publish />
      </div>
    </NeedsRole>
  );
}

function Watch({ filter }: { filter: string }) {
  const live = useWatch(filter);
  const [shown, show] = useState<Message>();
  const isOneTopic = live.items.every(({ topic }) => topic === live.items[0]?.topic);
  return (
    <Card title="Messages" tools={<LiveTools live={live} />}>
      <LiveNotices live={live} />
      {isOneTopic && <NumberChart messages={live.items} />}
      <Table
        label="Messages"
        rows={live.items.slice(0, 100)}
        id={(row) => row}
        empty={
          !live.error && (
            <Empty title="Waiting for a message">
              No client has published to this filter since you subscribed. This view shows neither{" "}
              <a href={href("/topics/retained", { search: filter })}>retained messages</a> nor <code>$SYS</code>, whose
              metrics are on the overview.
            </Empty>
          )
        }
        columns={[
          { title: "Time", minor: true, cell: (row) => <Time ms={row.at_ms} form="clock" /> },
          {
            title: "Topic",
            cell: (row) => (
              <button type="button" class="link" onClick={() => show(row)}>
                <Name text={row.topic} />
              </button>
            ),
          },
          { title: "Payload", cell: (row) => <PayloadLine payload={row.payload} /> },
        ]}
      />
      {shown && (
        <Dialog title="Message" close={() => show(undefined)}>
          <Content {...shown} {...shown.properties} publisher={shown.client_id} />
        </Dialog>
      )}
    </Card>
  );
}

interface ContentProps
  extends Pick<Message, "topic" | "qos" | "retain" | "payload">,
    Partial<Schemas["WatchedProperties"]> {
  publisher?: string | null;
}

/** Shows a message's properties and payload. */
export function Content(message: ContentProps) {
  const { topic, publisher, content_type, response_topic, correlation_data, message_expiry_seconds: expiry } = message;
  const properties = message.user_properties?.map(([name, value]) => `${name}: ${value}`).join(", ");
  return (
    <>
      <DescriptionList
        rows={{
          Topic: <Name text={topic} />,
          Publisher: publisher && <ClientLink id={publisher} />,
          QoS: message.qos,
          Retain: message.retain && "yes",
          "Content type": content_type && <Name text={content_type} />,
          "Response topic": response_topic && <Name text={response_topic} />,
          "Correlation data": correlation_data && <PayloadLine payload={correlation_data} />,
          "Expires after": expiry != null && duration(expiry),
          "User properties": properties && <Name text={properties} />,
        }}
      />
      <Payload topic={topic} payload={message.payload} />
    </>
  );
}

/** Charts a numeric payload field over time. `messages` is sorted newest first. */
export function NumberChart({ messages }: { messages: Message[] }) {
  const wanted = useParam("field");
  const recent = messages.slice(0, CHART_POINTS_MAX).toSorted((one, other) => one.at_ms - other.at_ms);
  const numbers = recent.map(({ payload }) => numbersIn(fromBase64(payload.base64)));
  const fields = [...(numbers.at(-1)?.keys() ?? [])];
  const field = fields.includes(wanted) ? wanted : fields[0];
  if (field === undefined) return null;
  const options = fields.map((name) => [name, visible(name.slice(0, 40))] as const);
  return (
    <>
      {fields.length > 1 && (
        <div class="padded">
          <Choice label="Field to chart" options={options} value={field} choose={(field) => setParams({ field })} />
        </div>
      )}
      <Chart
        title={field.slice(0, 40)}
        times={recent.map(({ at_ms }) => at_ms / 1000)}
        lines={{ "": numbers.map((found) => found.get(field) ?? null) }}
        format={precise}
        autoScale
      />
    </>
  );
}

function propertiesIn(text: string): { name: string; value: string }[] {
  const lines = text.split(/\r?\n/).filter((line) => line.trim() !== "");
  return lines.map((line) => {
    const [, name, value] = /^([^=]*)=(.*)$/s.exec(line) ?? [];
    if (name === undefined || value === undefined) throw new Error("each user property must have the form name=value");
    return { name, value };
  });
}

function Publish() {
  const publish = async (form: Values) => {
    const { warning } = await post("/v1/messages/publish", {
      topic: form("topic"),
      payload_base64: toBase64(form("form") === "Hex" ? fromHex(form("payload")) : form("payload")),
      qos: Number(form("qos")),
      retain: Boolean(form("retain")),
      content_type: form("type") || null,
      user_properties: propertiesIn(form("properties")),
    });
    showToast(warning ?? "Message published.", warning ? "warn" : "good");
  };
  return (
    <Card title="Publish">
      <Form run={publish} foot={<Submit>Publish</Submit>}>
        <Field label="Topic" name="topic" placeholder="plant/pump-17/command" required />
        <Field label="Payload" name="payload" rows={5} />
        <div class="row">
          <Select label="Encoding" name="form" options={["Text", "Hex"]} />
          <Select label="QoS" name="qos" options={["0", "1", "2"]} initial="1" />
          <Checkbox label="Retain" name="retain" />
        </div>
        <Field label="Content type" name="type" placeholder="application/json" />
        <Field label="User properties" name="properties" rows={2} placeholder="name=value" />
      </Form>
    </Card>
  );
}
