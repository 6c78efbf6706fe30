// Extension details: statistics, per-broker state, permissions and log.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { useParam } from "../../app/router";
import { bytes, count, micros, plural, short } from "../../text/format";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Empty, Loaded, NeedsRole, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Count, Name, Sentence, Tag, Time, type Tone } from "../../ui/Text";
import { Origin } from "../access-control/Records";
import { State, timePerCall } from "./ExtensionList";

type Detail = Schemas["GatheredExtensionDetail"];

const LEVELS: Record<Schemas["ExtensionLevel"], Tone> = {
  debug: "plain",
  info: "info",
  warning: "warn",
  error: "bad",
};

export function Extension() {
  const name = useParam("name");
  const query = useQuery(() => post("/v1/extensions/read", { name, without_log: true }), name, 3000);
  return (
    <>
      <Heading
        title={<Name text={name} />}
        above={["/extensions", "Extensions"]}
        badges={query.data && <State of={query.data.summary} />}
      />
      <Loaded query={query}>{(detail) => <Details detail={detail} />}</Loaded>
    </>
  );
}

function Details({ detail }: { detail: Detail }) {
  const { name, problem, last_error, tally, queue } = detail.summary;
  return (
    <>
      {problem && (
        <Notice tone="bad">
          <Sentence text={problem} />
        </Notice>
      )}
      <Stats
        stats={{
          Calls: count(tally.calls),
          "Time per call": timePerCall(tally),
          "Fuel per call": tally.calls ? short(tally.fuel / tally.calls) : "–",
          Refused: count(tally.refusals),
          Failed: <Count value={tally.failures} tone="warn" />,
          Skipped: <Count value={tally.skipped} tone="warn" />,
          ...(queue && { "Queued events": count(queue.messages) }),
        }}
      />
      <div class="split">
        <div class="stack">
          {last_error && (
            <Card title="Last failure">
              <DescriptionList
                rows={{ Time: <Time seconds={last_error.at} />, Reason: <Sentence text={last_error.message} /> }}
              />
            </Card>
          )}
          <Log key={name} name={name} dropped={tally.log_dropped} />
          <Brokers brokers={detail.brokers} />
        </div>
        <div class="stack">
          <Settings detail={detail} />
          <Metrics metrics={Object.entries(tally.metrics)} />
        </div>
      </div>
    </>
  );
}

/** Log access is audited, so the log is fetched only on request. */
function Log({ name, dropped }: { name: string; dropped: number }) {
  const [looks, setLooks] = useState(0);
  const look = (label: string) => (
    <button type="button" onClick={() => setLooks(looks + 1)}>
      {label}
    </button>
  );
  const tools = (
    <>
      {dropped > 0 && <small>{plural(dropped, "line")} dropped by the rate limit</small>}
      {looks > 0 && look("Refresh")}
    </>
  );
  return (
    <Card title="Log" tools={tools}>
      <NeedsRole minRole="operator" what="The log">
        {looks > 0 ? (
          <Lines name={name} look={looks} />
        ) : (
          <Empty title="The log may contain payloads">{look("Show log")}</Empty>
        )}
      </NeedsRole>
    </Card>
  );
}

function Lines({ name, look }: { name: string; look: number }) {
  return (
    <Loaded query={useQuery(() => post("/v1/extensions/read", { name }), [name, look])}>
      {({ summary }) => (
        <Table
          label="Log"
          rows={summary.tally.log}
          empty={<Empty title="No log entries">An extension needs the log permission to write log entries.</Empty>}
          columns={[
            { title: "Time", cell: (row) => <Time ms={row.at_ms} form="clock" /> },
            { title: "Broker", minor: true, cell: (row) => <Name text={row.broker} /> },
            { title: "Level", minor: true, cell: ({ level }) => <Tag tone={LEVELS[level]}>{level}</Tag> },
            { title: "Message", kind: "prose", cell: (row) => <Sentence text={row.text} /> },
          ]}
        />
      )}
    </Loaded>
  );
}

function Brokers({ brokers }: { brokers: Detail["brokers"] }) {
  return (
    <Card title="Brokers">
      <Table
        label="Brokers"
        rows={brokers}
        id={({ broker }) => broker}
        empty={<Empty title="No broker responded" />}
        columns={[
          { title: "Broker", cell: (row) => <Name text={row.broker} /> },
          { title: "State", cell: (row) => <State of={row} /> },
          { title: "Module", minor: true, cell: ({ tally }) => <Name text={tally.digest.slice(0, 12) || null} /> },
          { title: "Calls", kind: "number", minor: true, cell: ({ tally }) => <Count value={tally.calls} /> },
          { title: "Time", kind: "number", minor: true, cell: ({ tally }) => micros(tally.micros) },
          { title: "Failed", kind: "number", cell: ({ tally }) => <Count value={tally.failures} tone="warn" /> },
          { title: "Problem", kind: "prose", minor: true, cell: (row) => <Sentence text={row.problem ?? ""} /> },
        ]}
      />
    </Card>
  );
}

function Settings({ detail }: { detail: Detail }) {
  const { summary, limits } = detail;
  const list = (items: string[], gap = ", ") => items.length > 0 && <Sentence text={items.join(gap)} />;
  const seesMessages = summary.hooks.some((hook) => hook === "publish" || hook === "deliver");
  return (
    <Card title="Settings">
      <DescriptionList
        rows={{
          Origin: <Origin source={summary} />,
          Module: <Name text={summary.digest || null} />,
          Size: bytes(detail.module_bytes),
          Hooks: list(summary.hooks),
          Order: summary.order,
          Topics: seesMessages && (list(summary.topics) || "#"),
          Events: list(detail.events),
          "On failure": summary.refuses_on_failure ? "Refuse" : "Continue",
          Permissions: list(detail.grants, "; ") || "none",
          Settings: list(detail.settings),
          Secrets: list(detail.secrets),
          "Limits per call": `${short(limits.fuel)} fuel and ${micros(limits.timeout_ms * 1000)}`,
          Instances: `one per worker plus ${limits.concurrency}, each limited to ${bytes(limits.memory_bytes)}`,
          Store:
            limits.store_bytes > 0 &&
            `${bytes(summary.tally.store_bytes)} in total, at most ${bytes(limits.store_bytes)} per broker`,
        }}
      />
    </Card>
  );
}

function Metrics({ metrics }: { metrics: [string, number][] }) {
  if (metrics.length === 0) return null;
  return (
    <Card title="Custom metrics">
      <Table
        label="Custom metrics"
        rows={metrics}
        id={([name]) => name}
        empty={null}
        columns={[
          { title: "Name", cell: ([name]) => <Name text={name} /> },
          { title: "Cluster total", kind: "number", cell: ([, value]) => <Count value={value} /> },
        ]}
      />
    </Card>
  );
}
