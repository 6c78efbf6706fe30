// Edits a schema and tests it on a sample or on live traffic. Nothing is enforced or stored.

import { useState } from "preact/hooks";
import { type Body, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { setParams, useChoice, useParam } from "../../app/router";
import { count, plural } from "../../text/format";
import { fromHex, indented, toBase64 } from "../../text/payload";
import { Action, Copy } from "../../ui/Action";
import { Editor, EditorError } from "../../ui/Editor";
import { Choice, Field, QueryForm, Search } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Code, PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, LiveTools, Loaded, NeedsRole, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Sentence } from "../../ui/Text";
import { TestInputChoice } from "../integrations/SqlTest";
import { useWatch } from "../topics/Messages";
import { payloadOf, type Sample, samplesOf } from "../topics/samples";

type Format = Schemas["SchemaFormat"];
type TestRequest = Body<"/v1/schemas/test">;
type Begin = (definition: { format: Format; source?: string }) => void;

export const FORMATS: Record<Format, string> = {
  json_schema: "JSON Schema",
  protobuf: "Protobuf",
  avro: "Avro",
  sparkplug_b: "Sparkplug B",
};

const FIRST_SOURCES: Record<Format, string> = {
  json_schema: "type: object\nrequired: [temperature]\nproperties:\n  temperature: {type: number, maximum: 200}",
  protobuf: 'syntax = "proto3";\n\nmessage Reading {\n  double temperature = 1;\n}',
  avro: "type: record\nname: Reading\nfields:\n- {name: temperature, type: double}",
  sparkplug_b: "",
};
const LIVE_SAMPLES_MAX = 100;
const ROWS_MAX = 20;

export function SchemaEditor() {
  const format = useChoice("format", ["json_schema", "protobuf", "avro", "sparkplug_b"]);
  const definition = { format, source: useParam("source", FIRST_SOURCES[format]), message: useParam("message") };
  const filter = useParam("filter");
  const on = useChoice("on", ["sample", "live"]);
  const draft = { name: useParam("name") || null, topics: filter ? [filter] : [], definition };
  const { data, error } = useQuery(() => post("/v1/schemas/test", draft), draft);
  const [beginning, setBeginning] = useState(0);
  const begin: Begin = ({ format, source = FIRST_SOURCES[format] }) => {
    setParams({ format, source: indented(source), message: null });
    setBeginning(beginning + 1);
  };
  const formats = Object.entries(FORMATS) as [Format, string][];
  const tools = <Choice label="Format" options={formats} value={format} choose={(format) => begin({ format })} />;
  return (
    <div class="split even">
      <div class="stack">
        <Card title={draft.name ? `New version of ${draft.name}` : "New schema"} tools={tools}>
          {format === "sparkplug_b" ? (
            <Empty title="Sparkplug B needs no definition" />
          ) : (
            <Editor key={beginning} language="Definition" param="source" first={definition.source} />
          )}
          {format === "protobuf" && (
            <div class="padded">
              <Search label="Message type (if there are several)" param="message" />
            </div>
          )}
          <EditorError mistake={data?.error} error={error} />
          {data?.incompatible && (
            <Notice tone="bad">
              This version would be refused: <Sentence text={data.incompatible} />
            </Notice>
          )}
          {data?.warnings.map((warning) => (
            <Notice key={warning} tone="warn">
              <Sentence text={warning} />
            </Notice>
          ))}
        </Card>
        {data?.manifest && (
          <Card title="Manifest" tools={<Copy label="Copy as manifest" text={data.manifest} />}>
            <Code label="Manifest" text={data.manifest} />
          </Card>
        )}
      </div>
      <div class="stack">
        <Card title="Test" tools={<TestInputChoice on={on} />}>
          {on === "sample" ? (
            <OnSample draft={draft} filter={filter} />
          ) : (
            <QueryForm names={["filter"]} submit="Watch">
              <Field label="Topic filter" name="filter" initial={filter} placeholder="plant/+/telemetry" required />
            </QueryForm>
          )}
        </Card>
        {on === "live" && filter && (
          <NeedsRole minRole="operator" what="Live traffic">
            <OnTraffic key={filter} draft={draft} filter={filter} begin={begin} />
          </NeedsRole>
        )}
      </div>
    </div>
  );
}

function OnSample({ draft, filter }: { draft: TestRequest; filter: string }) {
  const isText = draft.definition.format === "json_schema";
  const param = isText ? "payload" : "hex";
  const topic = useParam("topic", filter.replace(/[+#]/g, "1") || "plant/1/telemetry");
  const payload = useParam(param, isText ? '{"temperature": 250}' : "");
  const samples = () => [{ topic, payload_base64: toBase64(isText ? payload : fromHex(payload)) }];
  return (
    <>
      <QueryForm names={["topic", param]} submit="Test">
        <Field label="Topic" name="topic" initial={topic} required />
        <Field label={isText ? "Payload" : "Payload (hex)"} name={param} initial={payload} />
      </QueryForm>
      {payload && <ValidationResults draft={draft} samples={samples} sampleKey={[topic, payload]} />}
    </>
  );
}

function OnTraffic({ draft, filter, begin }: { draft: TestRequest; filter: string; begin: Begin }) {
  const live = useWatch(filter);
  const samples = samplesOf(live.items, LIVE_SAMPLES_MAX);
  const learn = async () => {
    const { definition, skipped } = await post("/v1/schemas/infer", { messages: samples });
    begin(definition);
    return samples.length - skipped;
  };
  const tools = (
    <>
      <LiveTools live={live} />
      {samples.length > 0 && (
        <Action
          label="Infer schema"
          minRole="operator"
          run={learn}
          done={(used) => `Schema inferred from ${plural(used, "message")}.`}
        />
      )}
    </>
  );
  return (
    <Card title="Live traffic" tools={tools}>
      <LiveNotices live={live} />
      {samples.length > 0 ? (
        <ValidationResults draft={draft} samples={() => samples} everyMs={1000} />
      ) : (
        <Empty title="Waiting for a message">The test skips payloads larger than 16 KiB.</Empty>
      )}
    </Card>
  );
}

interface ValidationResultsProps {
  draft: TestRequest;
  samples: () => Sample[];
  /** The samples are validated again when this key changes, and every `everyMs`. */
  sampleKey?: unknown;
  everyMs?: number;
}

function ValidationResults({ draft, samples, sampleKey, everyMs }: ValidationResultsProps) {
  const tried = async () => {
    const messages = samples();
    const { misfits } = await post("/v1/schemas/test", { ...draft, messages });
    const failed = messages.flatMap((sample, at) => (misfits[at] ? [{ ...sample, why: misfits[at] }] : []));
    return { all: misfits.length, failed };
  };
  return (
    <Loaded query={useQuery(tried, [draft, sampleKey], everyMs)}>
      {({ all, failed }) =>
        all > 0 && (
          <>
            <Notice tone={failed.length > 0 ? "warn" : "good"}>{summarise(all, failed.length)}</Notice>
            <Table
              label="Messages that would fail"
              rows={failed.slice(0, ROWS_MAX)}
              empty={null}
              columns={[
                all > 1 && { title: "Publisher", cell: (row) => <Name text={row.client_id} /> },
                { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.why} /> },
                { title: "Payload", minor: true, cell: (row) => <PayloadLine payload={payloadOf(row)} /> },
              ]}
            />
          </>
        )
      }
    </Loaded>
  );
}

function summarise(all: number, failed: number): string {
  if (all === 1) return failed === 0 ? "The message would pass." : "The message would fail.";
  const latest = `the latest ${count(all)} messages`;
  return failed === 0 ? `All of ${latest} would pass.` : `${count(failed)} of ${latest} would fail.`;
}
