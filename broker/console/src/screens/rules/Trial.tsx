// Tries a rule's SQL on a sample or on live traffic. Nothing is sent or stored.

import { useEffect, useRef } from "preact/hooks";
import { type Body, post } from "../../api/client";
import { useQuery } from "../../api/query";
import { setParams, useChoice, useParam } from "../../app/place";
import { toBase64 } from "../../text/payload";
import { Choice, Field, Question } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, LiveTools, Loaded, NeedsRole, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Sentence } from "../../ui/Text";
import { useWatch } from "../topics/Messages";

type Sample = NonNullable<Body<"/v1/rules/test">["messages"]>[number];

const FIRST_SQL =
  'SELECT payload.temperature AS temperature, clientid\nFROM "plant/+/telemetry"\nWHERE payload.temperature > 80';
const TYPING_MS = 400;
const LIVE_SAMPLES_MAX = 20;

export function Trial() {
  const sql = useParam("sql", FIRST_SQL);
  const on = useChoice("on", ["sample", "live"]);
  const checked = useQuery(() => post("/v1/rules/test", { sql }), sql);
  const filters = checked.data?.filters ?? [];
  const choice = (
    <Choice
      label="Try it on"
      options={[
        ["sample", "A sample"],
        ["live", "Live traffic"],
      ]}
      value={on}
      choose={(on) => setParams({ on })}
    />
  );
  const mistake = checked.data?.error;
  const refusal = mistake ? `Line ${mistake.line}, column ${mistake.column}: ${mistake.message}` : checked.error;
  return (
    <>
      <Card title="SQL" tools={choice}>
        <Editor first={sql} />
        {refusal && (
          <Notice tone="bad">
            <Sentence text={refusal} />
          </Notice>
        )}
      </Card>
      {on === "sample" ? (
        <OnSample sql={sql} filter={filters[0] ?? checked.data?.events[0]} />
      ) : (
        <NeedsRole least="operator" what="Live traffic">
          {filters.map((filter) => (
            <OnTraffic key={filter} sql={sql} filter={filter} />
          ))}
          {checked.data && !refusal && filters.length === 0 && (
            <Empty title="This query reads only events">Try it on a sample.</Empty>
          )}
        </NeedsRole>
      )}
    </>
  );
}

/** The editor owns the text, and tells the URL. */
function Editor({ first }: { first: string }) {
  const host = useRef<HTMLDivElement>(null);
  const start = useRef(first);
  const code = useQuery(() => import("../../ui/sqlEditor"), []);
  const mount = code.data?.mount;
  useEffect(() => {
    let timer: number | undefined;
    const edited = (sql: string) => {
      clearTimeout(timer);
      timer = window.setTimeout(() => setParams({ sql: sql || " " }), TYPING_MS);
    };
    const remove = host.current && mount?.(host.current, start.current, edited);
    return () => {
      clearTimeout(timer);
      remove?.();
    };
  }, [mount]);
  return (
    <>
      {code.error && <Notice tone="bad">The editor could not be loaded. Reload the page.</Notice>}
      <div class="editor" ref={host} />
    </>
  );
}

function OnSample({ sql, filter }: { sql: string; filter?: string }) {
  const topic = useParam("topic", filter?.replace(/[+#]/g, "1"));
  const payload = useParam("payload", '{"temperature": 91}');
  const client_id = useParam("client", "pump-17");
  return (
    <Card title="Sample">
      <Question key={topic} names={["topic", "client", "payload"]} submit="Try">
        <Field label="Topic" name="topic" initial={topic} required />
        <Field label="Client identifier" name="client" initial={client_id} />
        <Field label="Payload" name="payload" initial={payload} />
      </Question>
      {topic && <Results sql={sql} samples={[{ topic, client_id, payload_base64: toBase64(payload) }]} />}
    </Card>
  );
}

function OnTraffic({ sql, filter }: { sql: string; filter: string }) {
  const live = useWatch(filter);
  const samples = live.items
    .slice(0, LIVE_SAMPLES_MAX)
    .map(({ topic, client_id, qos, retain, payload, properties }) => {
      return {
        topic,
        client_id: client_id ?? "",
        qos,
        retain,
        payload_base64: payload.base64,
        user_properties: properties.user_properties as [string, string][],
      };
    });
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

/** With `everyMs`, the latest samples are tried at that pace, however fast they come. */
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
              cell: ({ payload_base64: base64 = "" }) => (
                <PayloadLine payload={{ base64, bytes: atob(base64).length }} />
              ),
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
