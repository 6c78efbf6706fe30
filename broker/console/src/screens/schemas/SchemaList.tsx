// Lists schemas with their validation counts.

import { get, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { download } from "../../text/download";
import { Action } from "../../ui/Action";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Sentence, Status } from "../../ui/Text";

export function State({ of: { is_enforced, problem } }: { of: Schemas["SchemaSummary"] }) {
  if (problem) return <Status tone="bad">Failed</Status>;
  return <Status tone={is_enforced ? "good" : "plain"}>{is_enforced ? "Enforced" : "Starting"}</Status>;
}

export function SchemaLink({ name }: { name: string }) {
  return (
    <a href={href("/schema", { name })}>
      <Name text={name} />
    </a>
  );
}

async function saveAsyncApi() {
  download("asyncapi.json", `${JSON.stringify(await get("/v1/schemas/asyncapi"), null, 2)}\n`);
}

export function SchemaList() {
  const query = useQuery(() => get("/v1/schemas"), [], 3000);
  const tools = Boolean(query.data?.schemas.length) && (
    <Action label="Download AsyncAPI" minRole="viewer" run={saveAsyncApi} />
  );
  return (
    <Card tools={tools}>
      <Loaded query={query}>
        {({ schemas }) => (
          <Table
            label="Schemas"
            rows={schemas}
            id={({ name }) => name}
            empty={
              <Empty title="No schemas">
                A schema validates payloads at the broker.{" "}
                <a href={href("/schemas/try", { on: "live" })}>Infer one from live traffic</a>, and then apply it as an
                MqttSchema, or add it to a stand-alone broker's configuration.
              </Empty>
            }
            columns={[
              { title: "Name", cell: ({ name }) => <SchemaLink name={name} /> },
              { title: "State", cell: (row) => <State of={row} /> },
              { title: "Topics", minor: true, cell: ({ topics }) => <Name text={topics.join(", ") || null} /> },
              { title: "Format", minor: true, cell: ({ formats }) => formats.join(", ") || "any" },
              { title: "Passed", kind: "number", minor: true, cell: ({ tally }) => <Count value={tally.passed} /> },
              { title: "Failed", kind: "number", cell: ({ tally }) => <Count value={tally.failed} tone="warn" /> },
              {
                title: "Last failure",
                kind: "prose",
                minor: true,
                cell: ({ problem, tally }) => <Sentence text={problem ?? tally.last_failures[0]?.reason ?? ""} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
