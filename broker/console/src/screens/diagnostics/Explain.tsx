// Shows how a message would be routed, without publishing it.

import type { ComponentChildren } from "preact";
import { type Body, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, useRoute } from "../../app/router";
import { count, duration } from "../../text/format";
import { toBase64 } from "../../text/payload";
import { Checkbox, Field, QueryForm, Select } from "../../ui/Form";
import { Icon } from "../../ui/Icon";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Sentence, Tag, type Tone } from "../../ui/Text";
import { ExtensionLink } from "../extensions/ExtensionList";

type MessageRoute = Schemas["GatheredMessageWay"];

const TONES: Record<Schemas["WayOutcome"] | Schemas["WayIntegrationOutcome"], Tone> = {
  delivered: "good",
  matched: "good",
  stored: "good",
  queued: "info",
  not_matched: "plain",
  dropped: "warn",
  denied: "bad",
  failed: "bad",
  refused: "bad",
};

const RETAINED: Record<Schemas["WayRetained"], string> = {
  stored: "The message is stored as the topic's retained message",
  removed: "The topic's retained message is deleted",
  refused: "The retained message limit has been reached",
};

export function Explain() {
  const { params } = useRoute();
  const [username, client, topic, payload] = ["user", "client", "topic", "payload"].map((name) => params.get(name));
  const qos = params.get("qos") ?? "1";
  const retain = params.has("retain");
  const message = {
    username,
    client_id: client ?? username ?? "",
    qos: Number(qos),
    retain,
    payload_base64: payload && toBase64(payload),
  };
  return (
    <>
      <Card>
        <QueryForm names={["user", "client", "topic", "qos", "retain", "payload"]} submit="Explain">
          <Field label="Publisher username" name="user" initial={username} placeholder="anonymous" />
          <Field label="Client ID" name="client" initial={client} placeholder="same as username" />
          <Field label="Topic" name="topic" initial={topic} required />
          <Field label="Payload" name="payload" initial={payload} placeholder='{"temperature": 91}' />
          <Select label="QoS" name="qos" options={["0", "1", "2"]} initial={qos} />
          <Checkbox label="Retain" name="retain" initial={retain} />
        </QueryForm>
      </Card>
      {topic ? (
        <Explanation request={{ ...message, topic }} />
      ) : (
        <Card>
          <Empty title="Describe a message">
            This dry run shows whether the message is authorised and which rules and subscribers receive it. Nothing is
            published.
          </Empty>
        </Card>
      )}
    </>
  );
}

function Explanation({ request }: { request: Body<"/v1/messages/explain"> }) {
  return (
    <Loaded query={useQuery(() => post("/v1/messages/explain", request), request)}>
      {(route) => (
        <>
          <Steps route={route} />
          {route.receivers.length > 0 && <Subscribers route={route} />}
        </>
      )}
    </Loaded>
  );
}

function Step({ tone, title, why }: { tone: Tone; title: ComponentChildren; why?: string }) {
  return (
    <li class={tone}>
      <Icon name={tone === "good" ? "check" : tone === "bad" ? "cross" : tone === "warn" ? "alert" : "chevron"} />
      <h3>{title}</h3>
      {why && (
        <p>
          <Sentence text={why} />
        </p>
      )}
    </li>
  );
}

function Steps({ route }: { route: MessageRoute }) {
  const { right, rewritten_topic, delay_seconds, retained, drop_reason, counts } = route;
  // Empty lists are omitted.
  const { extensions = [], deliver_hooks = [] } = route;
  const isExplained = [right.why, route.schemas].includes(drop_reason) || extensions.some(({ passes }) => !passes);
  const outcomes = Object.entries(counts).filter(([, number]) => number > 0);
  return (
    <Card title="Route">
      <ol class="steps">
        {rewritten_topic && (
          <Step
            tone="info"
            title={
              <>
                The topic is rewritten to <Name text={rewritten_topic} />
              </>
            }
          />
        )}
        <Step
          tone={right.allowed ? "good" : "bad"}
          title={right.allowed ? "The client may publish to this topic" : "The client may not publish to this topic"}
          why={right.why}
        />
        {route.schemas && (
          <Step
            tone={route.schemas === drop_reason ? "bad" : "info"}
            title="A schema applies to this topic"
            why={route.schemas}
          />
        )}
        {extensions.map(({ name, passes, why }) => (
          <Step
            key={name}
            tone={passes ? "info" : "bad"}
            title={
              <>
                The extension <ExtensionLink name={name} /> processes the message
              </>
            }
            why={why}
          />
        ))}
        {delay_seconds != null && <Step tone="info" title={`Delivery is delayed by ${duration(delay_seconds)}`} />}
        {retained && <Step tone={retained === "refused" ? "warn" : "good"} title={RETAINED[retained]} />}
        {route.integrations.map(({ kind, name, outcome, why }) => (
          <Step
            key={kind + name}
            tone={TONES[outcome]}
            title={
              <>
                The {kind}{" "}
                <a href={kind === "stream" ? href("/stream", { name }) : href("/integration", { kind, name })}>
                  {name}
                </a>{" "}
                matches the topic
              </>
            }
            why={why}
          />
        ))}
        {outcomes.length > 0 && (
          <Step
            tone={counts.dropped + counts.denied > 0 ? "warn" : "good"}
            title={`Subscribers: ${outcomes.map(([outcome, number]) => `${count(number)} ${outcome}`).join(", ")}`}
          />
        )}
        {deliver_hooks.map((name) => (
          <Step
            key={name}
            tone="info"
            title={
              <>
                The extension <ExtensionLink name={name} /> runs before delivery
              </>
            }
            why="Its `deliver` hook can modify or drop the message for each subscriber."
          />
        ))}
        {drop_reason && (
          <Step tone="bad" title="The message is not delivered" why={isExplained ? undefined : drop_reason} />
        )}
      </ol>
    </Card>
  );
}

function Subscribers({ route }: { route: MessageRoute }) {
  return (
    <Card
      title="Subscribers"
      tools={route.more && <small>the first {route.receivers.length}, undelivered at the top</small>}
    >
      <Table
        label="Subscribers"
        rows={route.receivers}
        empty={null}
        columns={[
          {
            title: "Client",
            cell: (row) =>
              row.client_id ? <ClientLink id={row.client_id} /> : `one of ${count(row.candidates)} members`,
          },
          { title: "Outcome", cell: ({ outcome }) => <Tag tone={TONES[outcome]}>{outcome}</Tag> },
          { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.why} /> },
          { title: "Filter", minor: true, cell: (row) => <Name text={row.filter} /> },
          { title: "QoS", minor: true, cell: (row) => row.qos },
          { title: "Broker", minor: true, cell: (row) => <Name text={row.broker} /> },
        ]}
      />
    </Card>
  );
}
