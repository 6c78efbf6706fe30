// Lists streams with their size and largest consumer group lag.

import { get, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { bytes } from "../../text/format";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Status, Time } from "../../ui/Text";

export function useStreams() {
  return useQuery(() => get("/v1/streams"), [], 3000);
}

export function State({ of: { state, stream } }: { of: Schemas["IntegrationStatus"] }) {
  if (state !== "Running") return <Status tone={state === "Failed" ? "bad" : "plain"}>{state}</Status>;
  return stream?.refusing ? <Status tone="bad">Full</Status> : <Status tone="good">Storing</Status>;
}

export function StreamList() {
  return (
    <Card>
      <Loaded query={useStreams()}>
        {({ streams }) => (
          <Table
            label="Streams"
            rows={streams}
            id={(row) => row.name}
            empty={
              <Empty title="No streams">
                A stream stores the messages published to its topics so that clients can replay them. Apply an
                MqttStream, or add a stream to a stand-alone broker's configuration.
              </Empty>
            }
            columns={[
              {
                title: "Name",
                cell: ({ name }) => (
                  <a href={href("/stream", { name })}>
                    <Name text={name} />
                  </a>
                ),
              },
              { title: "State", cell: (row) => <State of={row} /> },
              { title: "Topics", minor: true, cell: ({ stream }) => <Name text={stream?.topics.join(", ")} /> },
              { title: "Messages", kind: "number", cell: ({ stream }) => <Count value={stream?.messages ?? 0} /> },
              {
                title: "Size",
                kind: "number",
                minor: true,
                cell: ({ stream }) => (stream ? `${bytes(stream.bytes)} of ${bytes(stream.bytes_max)}` : "–"),
              },
              {
                title: "Oldest",
                kind: "number",
                minor: true,
                cell: ({ stream }) => <Time seconds={stream?.oldest_at} />,
              },
              {
                title: "Groups",
                kind: "number",
                minor: true,
                cell: ({ stream }) => <Count value={stream?.groups.length ?? 0} />,
              },
              {
                title: "Largest lag",
                kind: "number",
                cell: ({ stream }) =>
                  stream?.groups.length ? <Count value={Math.max(...stream.groups.map(({ lag }) => lag))} /> : "–",
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
