// Lists extensions in execution order, with call counts, latency and failures.

import { get, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { micros } from "../../text/format";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Sentence, Status } from "../../ui/Text";

type Tally = Schemas["ExtensionTally"];

export function State({ of: { state, tally } }: { of: { state: Schemas["IntegrationState"]; tally: Tally } }) {
  if (state === "Failed") return <Status tone="bad">{tally.is_paused ? "Paused" : "Failed"}</Status>;
  return <Status tone={state === "Running" ? "good" : "plain"}>{state}</Status>;
}

export function ExtensionLink({ name }: { name: string }) {
  return (
    <a href={href("/extension", { name })}>
      <Name text={name} />
    </a>
  );
}

export function timePerCall(tally: Tally): string {
  return tally.calls ? micros(tally.micros / tally.calls) : "–";
}

export function ExtensionList() {
  return (
    <Card>
      <Loaded query={useQuery(() => get("/v1/extensions"), [], 3000)}>
        {({ extensions }) => (
          <Table
            label="Extensions"
            rows={extensions}
            id={({ name }) => name}
            empty={
              <Empty title="No extensions">
                An extension runs your own code in the broker. Create one with <code>kubectl mqtt extension new</code>,
                and then apply it as an MqttExtension, or add it to a stand-alone broker's configuration.
              </Empty>
            }
            columns={[
              { title: "Name", cell: ({ name }) => <ExtensionLink name={name} /> },
              { title: "State", cell: (row) => <State of={row} /> },
              { title: "Hooks", kind: "prose", minor: true, cell: ({ hooks }) => hooks.join(", ") },
              { title: "Calls", kind: "number", minor: true, cell: ({ tally }) => <Count value={tally.calls} /> },
              { title: "Time per call", kind: "number", minor: true, cell: ({ tally }) => timePerCall(tally) },
              { title: "Refused", kind: "number", minor: true, cell: ({ tally }) => <Count value={tally.refusals} /> },
              { title: "Failed", kind: "number", cell: ({ tally }) => <Count value={tally.failures} tone="warn" /> },
              {
                title: "Last failure",
                kind: "prose",
                minor: true,
                cell: ({ problem, last_error }) => <Sentence text={problem ?? last_error?.message ?? ""} />,
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
