// Devices that need attention. They are listed beside the cluster's health, which they do not affect.

import { get, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { Card } from "../../ui/Layout";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Sentence, Time } from "../../ui/Text";
import { REFUSALS, refusalText } from "./Devices";

const ROWS_MAX = 5;
/** Rejected connections are listed for this long. */
const RECENT_MS = 15 * 60_000;

interface Row {
  client_id?: string | null;
  address?: string | null;
  at_ms: number;
  reason: string;
  kind?: Schemas["ClientEventKind"];
}

/** A rejected connection is obsolete once the device has connected. */
async function isObsolete({ kind, client_id }: Row): Promise<boolean> {
  if (kind !== "refused" || !client_id) return false;
  const { device, refusal } = await post("/v1/devices/describe", { client_id });
  return device?.client_id === client_id && !refusal;
}

/** Devices that were never accepted are only in the timeline. */
async function load() {
  const [registry, timeline, flapping] = await Promise.all([
    post("/v1/devices/list", { only_refused: true, limit: 100 }),
    post("/v1/clients/events", { only_refused: true, limit: 200 }),
    get("/v1/clients/flapping"),
  ]);
  const rows: Row[] = [
    ...flapping.clients.map((it) => ({
      ...it,
      at_ms: it.last_at_ms,
      reason: `Reconnects repeatedly: ${it.last_reason}`,
    })),
    ...timeline.events
      .filter(({ at_ms }) => Date.now() - at_ms < RECENT_MS)
      .map((it) => ({ ...it, reason: `${REFUSALS.connect}: ${it.reason}` })),
    ...registry.devices.flatMap(({ client_id, refusal }) =>
      refusal && refusal.kind !== "no_subscribers"
        ? [{ client_id, at_ms: refusal.at_ms, reason: refusalText(refusal) }]
        : [],
    ),
  ].toSorted((one, other) => one.at_ms - other.at_ms);
  const latest = new Map(rows.map((row) => [row.client_id ?? row.address?.replace(/:\d+$/, ""), row]));
  const all = [...latest.values()].toSorted((one, other) => other.at_ms - one.at_ms);
  const obsolete = await Promise.all(all.slice(0, 2 * ROWS_MAX).map(isObsolete));
  return { rows: all.filter((_, at) => !obsolete[at]), isPartial: registry.more > 0 || timeline.more };
}

export function Attention() {
  const { data } = useQuery(load, [], 10_000);
  if (!data?.rows.length) return null;
  const tools = (
    <>
      <small>
        {Math.min(data.rows.length, ROWS_MAX)} of {data.rows.length}
        {data.isPartial && " or more"}
      </small>
      <a href={href("/clients/devices", { only: "refused" })}>Refused devices</a>
      <a href={href("/clients/timeline", { only: "refused" })}>Refused connections</a>
    </>
  );
  return (
    <Card title="Devices that need attention" tools={tools}>
      <Table
        label="Devices that need attention"
        rows={data.rows.slice(0, ROWS_MAX)}
        empty={null}
        columns={[
          {
            title: "Client",
            cell: (row) => (row.client_id ? <ClientLink id={row.client_id} /> : <Name text={row.address} />),
          },
          { title: "Last refusal", kind: "prose", cell: (row) => <Sentence text={row.reason} /> },
          { title: "Time", kind: "number", minor: true, cell: (row) => <Time ms={row.at_ms} /> },
        ]}
      />
    </Card>
  );
}
