// Cluster health, prioritised problems, metrics and broker load.

import { useContext } from "preact/hooks";
import { post, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { href, setParams, useChoice, useParam } from "../app/router";
import { Cluster } from "../app/session";
import { byteRate, bytes, count, duration, plural, short, words } from "../text/format";
import { Chart } from "../ui/Chart";
import { Choice } from "../ui/Form";
import { Icon } from "../ui/Icon";
import { Card, Heading, Stats } from "../ui/Layout";
import { Loaded, Notice } from "../ui/States";
import { Table } from "../ui/Table";
import { Meter, Name, Sentence, Status, Tag } from "../ui/Text";
import { Attention } from "./clients/Attention";
import { runbookUrl } from "./Runbook";

type ClusterOverview = Schemas["GatheredOverview"];

const RANGE_SECONDS = { "5m": 300, "1h": 3600, "6h": 21_600, "24h": 86_400, "7d": 604_800 };

export function Overview() {
  return (
    <>
      <Heading title="Overview" />
      <Loaded query={useContext(Cluster)} quiet="silent">
        {(cluster) => (
          <>
            {cluster.health === "Well" ? <Healthy cluster={cluster} /> : <Problems cluster={cluster} />}
            <Totals totals={cluster.totals} />
            {cluster.health === "Well" && <Problems cluster={cluster} />}
            <Attention />
            <History />
            <Brokers cluster={cluster} />
          </>
        )}
      </Loaded>
    </>
  );
}

/** Returns the URL of the view with details of a problem. */
function problemUrl({ subject, name }: Schemas["Problem"]): string | undefined {
  if (subject === "rule" || subject === "sink" || subject === "bridge") {
    return name ? href("/integration", { kind: subject, name }) : href("/rules");
  }
  if (subject === "schema") return name ? href("/schema", { name }) : href("/schemas");
  if (subject === "extension") return name ? href("/extension", { name }) : href("/extensions");
  if (subject === "stream") return href("/stream", { name });
  if (subject === "certificate") return href("/certificates");
  return subject === "clients" ? href("/clients", { order: "drops" }) : undefined;
}

function Healthy({ cluster: { brokers, totals, standalone } }: { cluster: ClusterOverview }) {
  return (
    <Notice tone="good">
      <strong>The cluster is healthy.</strong>{" "}
      {standalone || brokers.length === 1 ? "The broker serves" : `${brokers.length} brokers serve`}{" "}
      {plural(totals.connections, "client")}.{" "}
      {totals.sessions === 0 && (
        <>
          <a href={href("/clients/connect")}>Connect a device</a>, or{" "}
          <a href={href("/topics/messages")}>publish a message from here</a>.
        </>
      )}
    </Notice>
  );
}

function Problems({ cluster: { problems, health } }: { cluster: ClusterOverview }) {
  if (problems.length === 0) return null;
  const title = health === "Well" ? plural(problems.length, "warning") : plural(problems.length, "problem");
  return (
    <Card title={problems.length === 1 ? title : `${title}, root causes first`}>
      <ol class="steps">
        {problems.map((problem) => (
          <li key={problem.title} class={problem.severity === "critical" ? "bad" : "warn"}>
            <Icon name="alert" />
            <h3>{problemUrl(problem) ? <a href={problemUrl(problem)}>{problem.title}</a> : problem.title}</h3>
            <p>
              <Sentence text={problem.detail} />
            </p>
            <p>
              <b>Next:</b> <Sentence text={problem.next_step} /> <a href={runbookUrl(problem)}>Runbook</a>
            </p>
          </li>
        ))}
      </ol>
    </Card>
  );
}

function Totals({ totals }: { totals: Schemas["OverviewTotals"] }) {
  const stats = {
    Connections: count(totals.connections),
    Sessions: count(totals.sessions),
    Subscriptions: count(totals.subscriptions),
    "Messages in": `${short(totals.rates.messages_in)}/s`,
    "Messages out": `${short(totals.rates.messages_out)}/s`,
    Queued: count(totals.queued_messages),
    Retained: count(totals.retained_messages),
  };
  return <Stats stats={stats} />;
}

function History() {
  const ranges = ["5m", "1h", "6h", "24h", "7d"] as const;
  const range = useChoice("range", ranges);
  const broker = useParam("broker");
  const request = { range_seconds: RANGE_SECONDS[range], broker: broker || null };
  const history = useQuery(() => post("/v1/metrics/history", request), request, range === "5m" ? 2500 : 15_000);
  const tools = (
    <>
      {broker && <a href={href("/", { range })}>Show all brokers</a>}
      <Choice label="Range" options={ranges} value={range} choose={(range) => setParams({ range })} />
    </>
  );
  const rate = (value: number) => `${short(value)}/s`;
  const missing = history.data?.silent.map(({ broker }) => broker).join(", ");
  return (
    <Card title={broker ? `History for ${broker}` : "History"} tools={tools}>
      {missing && <Notice tone="warn">These charts are incomplete. They omit {missing}, also in the past.</Notice>}
      <Loaded query={history} quiet="all">
        {({ times, series, drops }) => {
          const reasons = Object.entries(drops).map(([reason, line]) => [words(reason), line]);
          const none = { none: series.messages_in.map((value) => value && 0) };
          return (
            <div class="charts">
              <Chart
                title="Connections"
                times={times}
                format={short}
                lines={{ connected: series.connections, sessions: series.sessions }}
              />
              <Chart
                title="Messages"
                times={times}
                format={rate}
                lines={{ in: series.messages_in, out: series.messages_out }}
              />
              <Chart
                title="Bytes"
                times={times}
                format={(value) => byteRate(value)}
                lines={{ in: series.bytes_in, out: series.bytes_out }}
              />
              <Chart title="Queues" times={times} format={short} lines={{ queued: series.queued_messages }} />
              <Chart
                title="Drops"
                times={times}
                format={rate}
                lines={reasons.length > 0 ? Object.fromEntries(reasons) : none}
              />
              <Chart
                title="Connection attempts"
                times={times}
                format={rate}
                lines={{ accepted: series.connects, refused: series.connects_refused }}
              />
            </div>
          );
        }}
      </Loaded>
    </Card>
  );
}

function Usage({ fill, text }: { fill: Schemas["Fill"] | undefined; text: (used: number) => string }) {
  if (!fill) return <Name text={null} />;
  return (
    <span title={fill.max > 0 ? `of ${text(fill.max)}` : undefined}>
      {text(fill.used)}
      {fill.max > 0 && <Meter percent={(100 * fill.used) / fill.max} />}
    </span>
  );
}

function Brokers({ cluster }: { cluster: ClusterOverview }) {
  const rows: (Partial<Schemas["BrokerLoad"]> & { name: string })[] = [
    ...cluster.brokers,
    ...cluster.silent.map(({ broker }) => ({ name: broker })),
  ].toSorted((one, other) => one.name.localeCompare(other.name, "en", { numeric: true }));
  const rate = (value?: number) => (value === undefined ? "–" : `${short(value)}/s`);
  // A broker without a quorum keeps its last Raft role, and reports that it is joining.
  const lacksQuorum = ({ role, state }: (typeof rows)[number]) =>
    !cluster.standalone &&
    (role === "Leader" || role === "Follower") &&
    (cluster.has_quorum ? role === "Leader" && state === "Joining" : state !== "Draining");
  const { feature_level, diagnosis } = cluster;
  const note = `Feature level ${feature_level}${diagnosis ? ` · last operator report ${duration(diagnosis.age_seconds)} ago` : ""}`;
  return (
    <Card title="Brokers" tools={<small>{note}</small>}>
      <Table
        label="Brokers"
        rows={rows}
        id={(row) => row.name}
        empty={null}
        columns={[
          { title: "Name", cell: ({ name }) => <a href={href("/", { broker: name })}>{name}</a> },
          {
            title: "State",
            cell: (row) =>
              lacksQuorum(row) ? (
                <Status tone="bad">No quorum</Status>
              ) : (
                <span title={row.ready_message}>
                  <Status tone={row.ready ? "good" : row.state ? "warn" : "bad"}>
                    {row.state === "Serving" && !row.ready ? "Not ready" : (row.state ?? "Unreachable")}
                  </Status>
                </span>
              ),
          },
          {
            title: "Role",
            cell: (row) =>
              lacksQuorum(row) ? "Voter" : row.role === "Leader" ? <Tag tone="info">Leader</Tag> : (row.role ?? "–"),
          },
          {
            title: "Connections",
            kind: "number",
            cell: ({ connections }) => (connections === undefined ? "–" : count(connections)),
          },
          { title: "In", kind: "number", minor: true, cell: ({ rates }) => rate(rates?.messages_in) },
          { title: "Out", kind: "number", minor: true, cell: ({ rates }) => rate(rates?.messages_out) },
          {
            title: "Memory",
            kind: "number",
            minor: true,
            cell: ({ usage }) => <Usage fill={usage?.memory} text={bytes} />,
          },
          {
            title: "Disk",
            kind: "number",
            minor: true,
            cell: ({ usage }) => <Usage fill={usage?.disk} text={bytes} />,
          },
          { title: "Version", minor: true, cell: ({ version }) => version ?? "–" },
          {
            title: "Uptime",
            kind: "number",
            minor: true,
            cell: ({ uptime_seconds: up }) => (up === undefined ? "–" : duration(up)),
          },
        ]}
      />
    </Card>
  );
}
