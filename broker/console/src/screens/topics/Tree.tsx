// The live topic tree. The brokers aggregate the counts and return only the expanded branches.

import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useQuery, viewId } from "../../api/query";
import { href, setParams, useHistoryState, useParam, withParams } from "../../app/router";
import { useHasRole } from "../../app/session";
import { byteRate, bytes, count, plural, short, visible } from "../../text/format";
import { Search } from "../../ui/Form";
import { Icon } from "../../ui/Icon";
import { Card, DescriptionList } from "../../ui/Layout";
import { PayloadLine } from "../../ui/Payload";
import { Empty, Loaded, NeedsRole, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Status, Time } from "../../ui/Text";
import { LastValue, RetainedValues } from "./LastValue";

type Node = Schemas["TopicNode"];

/** The API's limit on expanded branches. */
const OPEN_MAX = 100;

/** Returns a topic's ancestors. */
function ancestors(topic: string): string[] {
  const levels = topic.split("/", OPEN_MAX).slice(0, -1);
  return levels.map((_, at) => levels.slice(0, at + 1).join("/"));
}

export function Tree() {
  const search = useParam("search");
  const chosen = useParam("topic");
  const [id, setId] = useState(viewId);
  const [open, setOpen] = useHistoryState("branches", ancestors(chosen));
  const request = { id, open, search: search || null, payloads: useHasRole("operator") };
  const tree = useQuery(() => post("/v1/topics/tree", request), id, 1000, "dialog");
  // Keep showing the previous tree until the new response arrives.
  useEffect(tree.retry, [open, search]);
  const retained = useQuery(() => post("/v1/retained/list", { search, limit: 20 }), search, 10_000).data;
  const quiet = retained?.items.filter(({ topic }) => !tree.data?.nodes.some((node) => node.topic === topic)) ?? [];
  const toggle = (topic: string) => {
    const others = open.filter((one) => one !== topic && !one.startsWith(`${topic}/`));
    setOpen(open.includes(topic) ? others : [...open, topic].slice(-OPEN_MAX));
  };
  const tools = (
    <>
      <Search label="Search topics" />
      {tree.data && !tree.data.ended && !tree.error && (
        <Status tone="good">Live, {short(tree.data.messages_per_second)} messages/s</Status>
      )}
    </>
  );
  return (
    <div class={chosen ? "split" : undefined}>
      <div class="stack">
        <Card tools={tools}>
          <Loaded query={tree}>
            {({ nodes, cut, ended }) =>
              ended ? (
                <Empty title="The tree has reached its time limit">
                  <button type="button" onClick={() => setId(viewId())}>
                    Resume
                  </button>
                </Empty>
              ) : (
                <>
                  <TruncationNotice cut={cut} />
                  <Nodes
                    nodes={nodes}
                    open={open}
                    toggle={toggle}
                    chosen={chosen}
                    isFlat={search !== ""}
                    empty={<NoTraffic search={search} hasRetained={quiet.length > 0} />}
                  />
                </>
              )
            }
          </Loaded>
        </Card>
        <RetainedValues search={search} items={quiet} more={retained?.more ?? false} />
      </div>
      {chosen && <Topic key={chosen} topic={chosen} node={tree.data?.nodes.find(({ topic }) => topic === chosen)} />}
    </div>
  );
}

function NoTraffic({ search, hasRetained }: { search: string; hasRetained: boolean }) {
  if (hasRetained) return <p class="faint">No live traffic yet. These topics have a retained message.</p>;
  return (
    <Empty title={search ? "No topic matches yet" : "No live traffic"}>
      Topics appear as messages arrive. <a href={href("/topics/messages")}>Publish a message</a>
      {search && !/[+#]/.test(search) && (
        <>
          , or <a href={withParams({ topic: search })}>look for this topic in the streams</a>
        </>
      )}
      .
    </Empty>
  );
}

function TruncationNotice({ cut }: { cut: Schemas["TreeCut"] }) {
  const notes = [
    cut.more && "Long lists are truncated. Use search to find the remaining topics.",
    cut.unlisted_messages > 0 &&
      `${plural(cut.unlisted_messages, "message")} counted under a parent topic, because the tree is full or the topic is too long. Search does not find those topics, but a subscription shows them.`,
    cut.sampled && "A busy broker is sampling messages, so the counts are estimates.",
  ].filter(Boolean);
  return notes.length > 0 ? <Notice tone="info">{notes.join(" ")}</Notice> : null;
}

interface NodesProps {
  nodes: Node[];
  open: string[];
  toggle: (topic: string) => void;
  chosen: string;
  isFlat: boolean;
  empty: ComponentChildren;
}

function Nodes({ nodes, open, toggle, chosen, isFlat, empty }: NodesProps) {
  const branch = ({ topic, children, topics, own_messages }: Node) => {
    const levels = isFlat ? [topic] : topic.split("/");
    const isFork = children > 0 && !isFlat;
    const choose = () => (own_messages > 0 ? setParams({ topic }) : toggle(topic));
    return (
      <div class="branch" style={{ paddingLeft: `${Math.min(levels.length - 1, 16) * 16}px` }}>
        {isFork ? (
          <button
            type="button"
            class="icon"
            aria-label={`Topics below ${visible(topic.slice(0, 200))}`}
            aria-expanded={open.includes(topic)}
            onClick={() => toggle(topic)}
          >
            <Icon name="chevron" />
          </button>
        ) : (
          <span class="leaf" />
        )}
        <button type="button" class="link" onClick={choose}>
          <Name text={levels.at(-1)} />
        </button>
        {isFork && <small>{plural(topics, "topic")}</small>}
      </div>
    );
  };
  return (
    <Table
      label="Topics"
      rows={nodes}
      id={(row) => row.topic}
      isChosen={(row) => chosen !== "" && row.topic === chosen}
      empty={empty}
      columns={[
        { title: "Topic", cell: branch },
        !chosen && {
          title: "Last value",
          minor: true,
          cell: ({ last }) =>
            last &&
            (last.payload ? <PayloadLine payload={last.payload} /> : <span class="faint">{bytes(last.bytes)}</span>),
        },
        { title: "Rate", kind: "number", cell: (row) => `${short(row.messages_per_second)}/s` },
        { title: "Bytes", kind: "number", minor: true, cell: (row) => byteRate(row.bytes_per_second) },
        { title: "Messages", kind: "number", minor: true, cell: (row) => count(row.messages) },
        { title: "Last seen", kind: "number", minor: true, cell: (row) => <Time ms={row.last_at_ms} /> },
      ]}
    />
  );
}

function Topic({ topic, node }: { topic: string; node?: Node }) {
  const tools = (
    <>
      <a class="button" href={href("/trace", { topic })}>
        Trace
      </a>
      <a class="button" href={href("/topics/subscriptions", { topic })}>
        Subscribers
      </a>
      <button type="button" class="icon" aria-label="Close the topic" onClick={() => setParams({ topic: null })}>
        <Icon name="cross" />
      </button>
    </>
  );
  const last = node?.last;
  return (
    <div class="beside">
      <Card title="Topic" tools={tools}>
        <DescriptionList
          rows={{
            Name: <Name text={topic} />,
            "Last message": last && <Time ms={last.at_ms} />,
            QoS: last?.qos,
            Retain: last?.retain && "yes",
          }}
        />
        <NeedsRole minRole="operator" what="Payload access">
          <LastValue topic={topic} known={last?.payload} />
        </NeedsRole>
      </Card>
    </div>
  );
}
