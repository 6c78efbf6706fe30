// Connection events from all brokers.

import { get, post, type Schemas } from "../../api/client";
import { usePages, useQuery } from "../../api/query";
import { href, setParams, useChoice, useParam } from "../../app/router";
import { count, duration, stamp } from "../../text/format";
import { Export } from "../../ui/Export";
import { Choice, Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, Sentence, Status, Time, type Tone } from "../../ui/Text";
import { Ban } from "./Bans";
import { REFUSALS } from "./Devices";

const KINDS: Record<Schemas["ClientEventKind"], [string, Tone]> = {
  connected: ["Connected", "good"],
  refused: ["Refused", "bad"],
  disconnected: ["Disconnected", "plain"],
  taken_over: ["Taken over", "warn"],
};

export function Events() {
  const search = useParam("search");
  const only = useChoice("only", ["all", "refused"]);
  const query = { search, only_refused: only === "refused", limit: 50 };
  const tools = (
    <>
      <Search label="Search client, user, address or reason" />
      <Choice
        label="Events"
        options={[
          ["all", "All"],
          ["refused", "Refused"],
        ]}
        value={only}
        choose={(only) => setParams({ only })}
      />
      <Export
        name="timeline"
        load={(before?: string) => post("/v1/clients/events", { ...query, before, limit: 1000 })}
        rows={(page) => page.events}
        next={(page) => page.next}
        columns={["at_ms", "first_at_ms", "count", "kind", "client_id", "username", "address", "broker", "reason"]}
      />
    </>
  );
  return (
    <Card tools={tools}>
      <EventList query={query} />
    </Card>
  );
}

export function Timeline({ clientId, device }: { clientId: string; device?: Schemas["Device"] }) {
  return (
    <Card title="Timeline">
      <EventList query={{ client_id: clientId, limit: 10 }} refusal={device?.refusal} />
    </Card>
  );
}

type Row = Pick<Schemas["ClientEvent"], "at_ms" | "reason"> &
  Partial<Schemas["ClientEvent"]> & { label: string; tone: Tone };

/** The brokers' timelines have only connection events. The registry adds a device's last refusal of another kind. */
function rowsOf(events: Schemas["ClientEvent"][], refusal?: Schemas["DeviceRefusal"] | null): Row[] {
  const rows: Row[] = events.map((it) => ({
    ...it,
    label: KINDS[it.kind][0],
    tone: KINDS[it.kind][1],
    reason: causeOf(it),
  }));
  if (!refusal || ["connect", "taken_over", "closed"].includes(refusal.kind)) return rows;
  const { at_ms, kind, topic, rule } = refusal;
  const denial: Row = { at_ms, label: REFUSALS[kind], tone: "bad", reason: topic ?? rule };
  return [...rows, denial].toSorted((one, other) => other.at_ms - one.at_ms);
}

function causeOf({ reason, taken_over_by: by }: Schemas["ClientEvent"]): string {
  return by ? `by ${by.address ?? "a Unix socket"} on ${by.broker}` : reason;
}

function EventList({
  query,
  refusal,
}: {
  refusal?: Schemas["DeviceRefusal"] | null;
  query: { client_id?: string; search?: string; only_refused?: boolean; limit: number };
}) {
  const pages = usePages(
    (before?: string) => post("/v1/clients/events", { ...query, before }),
    (page) => page.next,
    query,
    3000,
  );
  const isMixed = query.client_id === undefined;
  return (
    <Loaded query={pages} quiet={isMixed ? undefined : "all"}>
      {({ events, remembered_since_ms }) => (
        <Table
          label="Timeline"
          rows={rowsOf(events, pages.back ? null : refusal)}
          empty={
            <Empty title="No events">
              The timeline covers connections, refusals and disconnections since{" "}
              {stamp(remembered_since_ms).slice(0, 16)}. A device that fails the TLS handshake sends no client ID: look
              for its address among the <a href={href("/clients/timeline", { only: "refused" })}>refused connections</a>
              .
            </Empty>
          }
          columns={[
            { title: "Time", cell: (row) => <Time ms={row.at_ms} /> },
            isMixed && { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
            {
              title: "Event",
              cell: ({ label, tone, count: times = 1, first_at_ms = 0 }) => (
                <>
                  <Status tone={tone}>{label}</Status>{" "}
                  {times > 1 && <small title={`since ${stamp(first_at_ms)}`}>× {count(times)}</small>}
                </>
              ),
            },
            { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.reason} /> },
            isMixed && { title: "User", minor: true, cell: (row) => <Name text={row.username} /> },
            { title: "Address", minor: true, cell: (row) => <Name text={row.address} /> },
            { title: "Broker", minor: true, cell: (row) => row.broker },
          ]}
        />
      )}
    </Loaded>
  );
}

export function Flapping() {
  return (
    <Card>
      <Loaded query={useQuery(() => get("/v1/clients/flapping"), [], 5000)}>
        {({ clients }) => (
          <Table
            label="Flapping clients"
            rows={clients}
            id={(row) => row.client_id}
            empty={
              <Empty title="No flapping clients">
                This view lists clients that reconnect repeatedly, for example because two devices share a client ID.
              </Empty>
            }
            columns={[
              { title: "Client", cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "Connects", kind: "number", cell: (row) => <Count value={row.connects} /> },
              { title: "Refusals", kind: "number", cell: (row) => <Count value={row.refusals} tone="bad" /> },
              { title: "Time window", minor: true, cell: (row) => duration(row.window_seconds) },
              { title: "Last reason", kind: "prose", minor: true, cell: (row) => <Sentence text={row.last_reason} /> },
              { title: "Addresses", minor: true, cell: (row) => <Name text={row.addresses.join(", ")} /> },
              { title: "Last seen", minor: true, cell: (row) => <Time ms={row.last_at_ms} /> },
              { title: "Actions", kind: "tools", cell: (row) => <Ban value={row.client_id} /> },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
