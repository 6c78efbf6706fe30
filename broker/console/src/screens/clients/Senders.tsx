// The clients that send the most.

import { post } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, setParams, useChoice } from "../../app/router";
import { byteRate, count } from "../../text/format";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink } from "../../ui/Text";

export function Senders() {
  const order = useChoice("order", ["messages", "bytes"]);
  const query = { by_bytes: order === "bytes", limit: 25 };
  const by = (key: typeof order) =>
    ({ isOn: order === key, direction: "descending", choose: () => setParams({ order: key }) }) as const;
  return (
    <Card tools={<small>Measured for one second, including rejected messages</small>}>
      <Loaded query={useQuery(() => post("/v1/clients/senders", query), query, 3000)}>
        {({ senders }) => (
          <Table
            label="Top senders"
            rows={senders}
            empty={<Empty title="No client is publishing" />}
            columns={[
              { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
              {
                title: "Messages",
                kind: "number",
                order: by("messages"),
                cell: (row) => `${count(row.messages_per_second)}/s`,
              },
              { title: "Bytes", kind: "number", order: by("bytes"), cell: (row) => byteRate(row.bytes_per_second) },
              { title: "Broker", minor: true, cell: (row) => row.broker },
              {
                title: "Actions",
                kind: "tools",
                cell: (row) => <a href={href("/trace", { client: row.client_id })}>Trace</a>,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
