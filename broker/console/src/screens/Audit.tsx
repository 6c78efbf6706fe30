// The audit trail: changes, payload access and refused requests.

import { get, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { setParams, useChoice, useParam } from "../app/router";
import { count } from "../text/format";
import { Export } from "../ui/Export";
import { Choice, Search } from "../ui/Form";
import { Card } from "../ui/Layout";
import { Empty, Loaded } from "../ui/States";
import { Table } from "../ui/Table";
import { Name, Sentence, Tag, Time } from "../ui/Text";

function toneOf({ event }: Schemas["AuditLine"]) {
  return event === "refused" ? "bad" : event === "action" ? "info" : "plain";
}

export function Audit() {
  const only = useChoice("only", ["all", "done", "refused"]);
  const query = { name: useParam("search") || null, refused: only === "all" ? null : only === "refused", limit: 200 };
  const trail = useQuery(() => get("/v1/audit", query), query, 5000);
  const tools = (
    <>
      <Search label="Search by exact actor or record name" />
      <Choice
        label="Entries"
        options={[
          ["all", "All"],
          ["done", "Succeeded"],
          ["refused", "Refused"],
        ]}
        value={only}
        choose={(only) => setParams({ only })}
      />
      <Export
        name="audit"
        load={(after: number = 0) => get("/v1/audit", { ...query, after, limit: 500 })}
        rows={(page) => page.entries}
        next={(page) => page.more > 0 && page.next}
        columns={[
          "number",
          "time",
          "event",
          "via",
          "actor",
          "address",
          "client_id",
          "kind",
          "subject",
          "origin",
          "detail",
          "count",
        ]}
      />
    </>
  );
  return (
    <Card tools={tools}>
      <Loaded query={trail}>
        {({ entries, more }) => (
          <>
            <Table
              label="Audit trail"
              rows={entries.toReversed()}
              id={(row) => row.number}
              empty={
                <Empty title="No entries">
                  The audit trail records access control changes, administrative actions, payload access and refused
                  requests.
                </Empty>
              }
              columns={[
                { title: "Time", cell: (row) => <Time seconds={row.time} form="full" /> },
                {
                  title: "Event",
                  cell: (row) => (
                    <>
                      <Tag tone={toneOf(row)}>{row.event}</Tag> {row.count > 1 && <small>× {count(row.count)}</small>}
                    </>
                  ),
                },
                { title: "Actor", cell: (row) => <Name text={row.actor || null} /> },
                {
                  title: "Subject",
                  minor: true,
                  cell: ({ kind, subject }) => <Name text={`${kind} ${subject}`.trim() || null} />,
                },
                { title: "Detail", kind: "prose", cell: (row) => <Sentence text={row.detail} /> },
                { title: "Via", minor: true, cell: (row) => <span title={row.address ?? undefined}>{row.via}</span> },
              ]}
            />
            {more > 0 && (
              <p class="faint note">{count(more)} older entries match. Search for a name, or export them.</p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
