// Stream details: size, consumer groups and messages.

import { type Body, post, type Schemas } from "../../api/client";
import { useChoice, useParam, withParams } from "../../app/router";
import { bytes, count, duration, plural } from "../../text/format";
import { FormAction } from "../../ui/Action";
import { Field } from "../../ui/Form";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Sentence, Time } from "../../ui/Text";
import { delayOf } from "../clients/Clients";
import { Browse } from "./Browse";
import { START_FORMS, toStart } from "./position";
import { State, useStreams } from "./StreamList";

type Contents = Schemas["StreamStatus"];

const TABS = { messages: "Messages", chart: "Chart", groups: "Consumer groups", definition: "Definition" };

export function Stream() {
  const name = useParam("name");
  const all = useStreams();
  const status = all.data?.streams.find((one) => one.name === name);
  return (
    <>
      <Heading title={<Name text={name} />} above={["/streams", "Streams"]} badges={status && <State of={status} />} />
      {status?.problem && (
        <Notice tone="bad">
          <Sentence text={status.problem} />
        </Notice>
      )}
      <Loaded query={all}>
        {() =>
          status?.stream ? (
            <>
              <Statistics stream={status.stream} />
              <Tabs name={name} stream={status.stream} />
            </>
          ) : (
            <Empty title="No such stream">It was deleted, or it is not active yet.</Empty>
          )
        }
      </Loaded>
    </>
  );
}

function Tabs({ name, stream }: { name: string; stream: Contents }) {
  // A link with a value to chart opens the chart.
  const first = useParam("value") ? "chart" : "messages";
  const tab = useChoice("tab", [first, "messages", "chart", "groups", "definition"]);
  return (
    <>
      <nav class="tabs" aria-label="Stream">
        {Object.entries(TABS).map(([one, label]) => (
          <a key={one} href={withParams({ tab: one })} aria-current={one === tab ? "page" : undefined}>
            {label}
          </a>
        ))}
      </nav>
      {(tab === "messages" || tab === "chart") && <Browse name={name} isChart={tab === "chart"} />}
      {tab === "groups" && <Groups name={name} groups={stream.groups} />}
      {tab === "definition" && <Definition name={name} stream={stream} />}
    </>
  );
}

function Statistics({ stream }: { stream: Contents }) {
  const stats = {
    Messages: count(stream.messages),
    Size: bytes(stream.bytes),
    Oldest: <Time seconds={stream.oldest_at} />,
    Newest: <Time seconds={stream.newest_at} />,
    Refused: <Count value={stream.refused} tone="warn" />,
    "Largest lag": <Count value={Math.max(0, ...stream.groups.map(({ lag }) => lag))} />,
  };
  return (
    <>
      {stream.refusing && (
        <Notice tone="bad">
          The stream is full and is refusing new messages. Increase its size limit or reduce its retention period.
        </Notice>
      )}
      <Stats stats={stats} />
    </>
  );
}

function Definition({ name, stream }: { name: string; stream: Contents }) {
  const age = stream.age_seconds_max;
  return (
    <Card title="Definition">
      <DescriptionList
        rows={{
          Topics: stream.topics.map((topic) => (
            <div key={topic}>
              <Name text={topic} />
            </div>
          )),
          Retention: bytes(stream.bytes_max) + (age ? `, ${duration(age)}` : ""),
          "When full": stream.refuses_when_full ? "refuses new messages" : "drops the oldest messages",
          "Replay filter": <code>$stream/{name}/@first/#</code>,
        }}
      />
    </Card>
  );
}

function Groups({ name, groups }: { name: string; groups: Contents["groups"] }) {
  return (
    <Card title="Consumer groups">
      <Table
        label="Consumer groups"
        rows={groups}
        id={(row) => row.name}
        empty={
          <Empty title="No consumer groups">
            Subscribers of <code>$share/GROUP/$stream/{name}/#</code> form a consumer group with a shared read position.
          </Empty>
        }
        columns={[
          { title: "Name", cell: (row) => <Name text={row.name} /> },
          { title: "Members", kind: "number", minor: true, cell: (row) => <Count value={row.members} /> },
          { title: "Lag", kind: "number", cell: (row) => <Count value={row.lag} /> },
          { title: "Delay", kind: "number", cell: (row) => delayOf({ waiting_since: row.oldest_at }) },
          { title: "In flight", kind: "number", minor: true, cell: (row) => <Count value={row.in_flight} /> },
          {
            title: "Abandoned",
            kind: "number",
            minor: true,
            cell: (row) => <Count value={row.given_up} tone="warn" />,
          },
          { title: "Missed", kind: "number", minor: true, cell: (row) => <Count value={row.missed} tone="bad" /> },
          {
            title: "Actions",
            kind: "tools",
            cell: (row) => (
              <>
                {!row.declared && <Delete name={name} group={row.name} />} <Rewind name={name} group={row.name} />
              </>
            ),
          },
        ]}
      />
    </Card>
  );
}

function Rewind({ name, group }: Body<"/v1/streams/groups/delete">) {
  return (
    <FormAction
      label="Rewind"
      minRole="operator"
      submit="Rewind"
      run={(form) => post("/v1/streams/groups/rewind", { name, group, start: toStart(form("start")) })}
      done={({ lag }) => `The group has ${plural(lag, "message")} to read.`}
    >
      <p>
        The group <Name text={group} /> resumes from a new position. An earlier position redelivers messages, and a
        later one skips them.
      </p>
      <Field label="Resume from" name="start" hint={START_FORMS} required />
    </FormAction>
  );
}

function Delete({ name, group }: Body<"/v1/streams/groups/delete">) {
  return (
    <FormAction
      label="Delete group"
      icon="bin"
      minRole="administrator"
      danger
      submit="Delete"
      run={() => post("/v1/streams/groups/delete", { name, group })}
      done={({ deleted }) => (deleted ? "Consumer group deleted." : "The group was already deleted.")}
    >
      <p>
        The group <Name text={group} /> loses its position, and its members are disconnected. The stream keeps its
        messages.
      </p>
    </FormAction>
  );
}
