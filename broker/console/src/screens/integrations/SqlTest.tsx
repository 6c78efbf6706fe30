// Tests a rule's SQL on a sample or on live traffic. Nothing is sent or stored.

import { post } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, setParams, useChoice, useParam } from "../../app/router";
import { toBase64 } from "../../text/payload";
import { Editor, EditorError } from "../../ui/Editor";
import { Choice, Field, QueryForm } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, LiveTools, Loaded, NeedsRole } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Sentence } from "../../ui/Text";
import { useWatch } from "../topics/Messages";
import { payloadOf, type Sample, samplesOf } from "../topics/samples";

const FIRST_SQL =
  'SELECT payload.temperature AS temperature, clientid\nFROM "plant/+/telemetry"\nWHERE payload.temperature > 80';
const LIVE_SAMPLES_MAX = 20;

/** A dead letter to test. It stays out of the URL, which the browser's history would keep. */
let deadLetter: Sample | undefined;

export function testDeadLetter(sql: string, letter: Sample): void {
  deadLetter = letter;
  location.assign(href("/rules/try", { sql, letter: "yes" }));
}

export function SqlTest() {
  const sql = useParam("sql", FIRST_SQL);
  const on = useChoice("on", ["sample", "live"]);
  const checked = useQuery(() => post("/v1/rules/test", { sql }), sql);
  const letter = useParam("letter") ? deadLetter : undefined;
  const filters = checked.data?.filters ?? [];
  return (
    <>
      <Card title="SQL" tools={<TestInputChoice on={on} />}>
        <Editor language="SQL" param="sql" first={sql} />
        <EditorError mistake={checked.data?.error} error={checked.error} />
      </Card>
      {on === "sample" && letter ? (
        <Card title="Dead letter">
          <Results sql={sql} samples={[letter]} />
        </Card>
      ) : on === "sample" ? (
        <OnSample sql={sql} filter={filters[0] ?? checked.data?.events[0]} />
      ) : (
        <NeedsRole minRole="operator" what="Live traffic">
          {filters.map((filter) => (
            <OnTraffic key={filter} sql={sql} filter={filter} />
          ))}
          {checked.data && !checked.data.error && filters.length === 0 && (
            <Empty title="This query reads only events">Test it with a sample message.</Empty>
          )}
        </NeedsRole>
      )}
    </>
  );
}

export function TestInputChoice({ on }: { on: "sample" | "live" }) {
  const options = [
    ["sample", "Sample"],
    ["live", "Live traffic"],
  ] as const;
  return <Choice label="Test input" options={options} value={on} choose={(on) => setParams({ on })} />;
}

function OnSample({ sql, filter }: { sql: string; filter?: string }) {
  const topic = useParam("topic", filter?.replace(/[+#]/g, "1"));
  const payload = useParam("payload", '{"temperature": 91}');
  const client_id = useParam("client", "pump-17");
  return (
    <Card title="Sample">
      <QueryForm key={topic} names={["topic", "client", "payload"]} submit="Test">
        <Field label="Topic" name="topic" initial={topic} required />
        <Field label="Client ID" name="client" initial={client_id} />
        <Field label="Payload" name="payload" initial={payload} />
      </QueryForm>
      {topic && <Results sql={sql} samples={[{ topic, client_id, payload_base64: toBase64(payload) }]} />}
    </Card>
  );
}

function OnTraffic({ sql, filter }: { sql: string; filter: string }) {
  const live = useWatch(filter);
  const samples = samplesOf(live.items, LIVE_SAMPLES_MAX);
  return (
    <Card title={filter} tools={<LiveTools live={live} />}>
      <LiveNotices live={live} />
      {samples.length > 0 ? (
        <Results sql={sql} samples={samples} everyMs={1000} />
      ) : (
        <Empty title="Waiting for a message" />
      )}
    </Card>
  );
}

/** With `everyMs`, tests the latest samples at that interval, regardless of the message rate. */
function Results({ sql, samples, everyMs }: { sql: string; samples: Sample[]; everyMs?: number }) {
  const tried = async () => {
    const { results } = await post("/v1/rules/test", { sql, messages: samples });
    return samples.flatMap((sample, at) => (results[at] ? [{ ...sample, ...results[at] }] : []));
  };
  return (
    <Loaded query={useQuery(tried, [sql, !everyMs && samples], everyMs)}>
      {(results) => (
        <Table
          label="Results"
          rows={results}
          empty={null}
          columns={[
            { title: "Topic", minor: true, cell: (row) => <Name text={row.topic} /> },
            {
              title: "Payload",
              minor: true,
              cell: (row) => <PayloadLine payload={payloadOf(row)} />,
            },
            {
              title: "Result",
              kind: "prose",
              cell: ({ rows, reason }) => (
                <>
                  {rows.map((row, at) => (
                    <code key={at} class="result">
                      <Name text={row} />
                    </code>
                  ))}
                  <span class="faint">
                    <Sentence text={reason ?? ""} />
                  </span>
                </>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  );
}
