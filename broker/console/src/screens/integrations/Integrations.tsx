// Rules, sinks and bridges, with their lag and their errors.

import { get, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Sentence, Status } from "../../ui/Text";
import { delayOf } from "../clients/Clients";

type Integration = Schemas["IntegrationStatus"];

export function useIntegrations() {
  return useQuery(() => get("/v1/all/integrations"), [], 3000);
}

export function State({ of: { state, connected } }: { of: Integration }) {
  if (state === "Running" && connected === false) return <Status tone="bad">Target down</Status>;
  return <Status tone={state === "Running" ? "good" : state === "Failed" ? "bad" : "plain"}>{state}</Status>;
}

export function lagOf({ queue }: Integration): string {
  return delayOf({ waiting_since: queue?.oldest_at ?? null });
}

export function Integrations() {
  return (
    <Card>
      <Loaded query={useIntegrations()}>
        {({ integrations }) => (
          <Table
            label="Rules, sinks and bridges"
            rows={integrations}
            id={({ kind, name }) => kind + name}
            empty={
              <Empty title="No rules, sinks or bridges">
                A rule forwards messages to a database, Kafka or a topic. <a href={href("/rules/try")}>Test the SQL</a>,
                and then apply it as an MqttRule, or add it to a stand-alone broker's configuration.
              </Empty>
            }
            columns={[
              {
                title: "Name",
                cell: ({ kind, name }) => (
                  <a href={href("/integration", { kind, name })}>
                    <Name text={name} />
                  </a>
                ),
              },
              { title: "Kind", minor: true, cell: (row) => row.kind },
              { title: "State", cell: (row) => <State of={row} /> },
              {
                title: "Delivered",
                kind: "number",
                minor: true,
                cell: (row) => <Count value={row.counts.delivered} />,
              },
              {
                title: "Queued",
                kind: "number",
                cell: ({ queue, backlog }) => (queue ? <Count value={queue.messages + (backlog?.lag ?? 0)} /> : "–"),
              },
              { title: "Lag", kind: "number", cell: lagOf },
              {
                title: "Dead letters",
                kind: "number",
                cell: ({ dead_letters: dead }) => (dead ? <Count value={dead.messages} tone="warn" /> : "–"),
              },
              {
                title: "Last error",
                kind: "prose",
                minor: true,
                cell: (row) => <Sentence text={row.problem ?? row.last_error?.message ?? ""} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
