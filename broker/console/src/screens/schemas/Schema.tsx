// Schema details: versions, recent validation failures and flagged messages.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, setParams, useParam } from "../../app/router";
import { count, plural } from "../../text/format";
import { indented } from "../../text/payload";
import { Copy, Dialog, FormAction } from "../../ui/Action";
import { Choice } from "../../ui/Form";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Code, Payload, PayloadLine } from "../../ui/Payload";
import { Empty, Loaded, NeedsRole, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, Sentence, Tag, Time } from "../../ui/Text";
import { Origin } from "../access-control/Records";
import { FORMATS } from "./SchemaEditor";
import { State } from "./SchemaList";

type Detail = Schemas["GatheredSchemaDetail"];

const OUTCOMES: Record<Schemas["SchemaOutcome"], string> = {
  refused: "Reject the message and report the reason to the publisher",
  diverted: "Divert the message to another topic",
  flagged: "Deliver the message and flag it for review",
  disconnected: "Reject the message and disconnect the publisher",
  noted: "Only count the failure",
};

export function Schema() {
  const name = useParam("name");
  const query = useQuery(() => post("/v1/schemas/read", { name }), name, 3000);
  const { data } = query;
  return (
    <>
      <Heading
        title={<Name text={name} />}
        above={["/schemas", "Schemas"]}
        badges={data && <State of={data.summary} />}
      >
        {data && <Copy label="Copy as manifest" text={data.manifest} />}
      </Heading>
      <Loaded query={query}>{(detail) => <Details detail={detail} />}</Loaded>
    </>
  );
}

function Details({ detail }: { detail: Detail }) {
  const { name, problem, tally, flagged, on_failure, topics } = detail.summary;
  const keepsFlagged = on_failure === "flagged" || flagged > 0;
  return (
    <>
      {problem && (
        <Notice tone="bad">
          <Sentence text={problem} />
        </Notice>
      )}
      <Stats
        stats={{
          Passed: count(tally.passed),
          Failed: <Count value={tally.failed} tone="warn" />,
          ...(keepsFlagged && { "To review": count(flagged) }),
        }}
      />
      <div class="split">
        <div class="stack">
          <Failures failures={tally.last_failures} />
          {keepsFlagged && <Flagged key={name} name={name} total={flagged} />}
          <Definition detail={detail} />
        </div>
        <div class="stack">
          <Card title="Settings">
            <DescriptionList
              rows={{
                Origin: <Origin source={detail.summary} />,
                Topics: <Name text={topics.join(", ") || null} none="none (used only by rules)" />,
                "On failure": OUTCOMES[on_failure],
                Compatibility: detail.compatibility,
                Behaviour: detail.behaviour.join(" "),
              }}
            />
            {detail.transform && <Code label="Transformation" text={detail.transform.trim()} />}
          </Card>
          <Versions detail={detail} />
        </div>
      </div>
    </>
  );
}

function Failures({ failures }: { failures: Schemas["SchemaFailure"][] }) {
  return (
    <Card title="Recent failures">
      <Table
        label="Recent failures"
        rows={failures}
        empty={<Empty title="No failures">Every message has passed since the brokers started.</Empty>}
        columns={[
          { title: "Time", minor: true, cell: (row) => <Time ms={row.at_ms} /> },
          { title: "Publisher", cell: (row) => <ClientLink id={row.client_id} /> },
          {
            title: "Reason",
            kind: "prose",
            cell: (row) => (
              <>
                <Sentence text={row.reason} />{" "}
                <small>
                  <Name text={row.topic || null} none="" />
                </small>
              </>
            ),
          },
          { title: "Outcome", minor: true, cell: (row) => <Tag tone="warn">{row.outcome}</Tag> },
        ]}
      />
    </Card>
  );
}

function Versions({ detail: { versions, summary } }: { detail: Detail }) {
  const rows = versions.toReversed().map((row) => {
    return { ...summary.tally.versions.find(({ version }) => version === row.version), ...row };
  });
  return (
    <Card title="Versions">
      <Table
        label="Versions"
        rows={rows}
        id={({ version }) => version}
        empty={<Empty title="No versions">Any payload is valid.</Empty>}
        columns={[
          { title: "Version", cell: ({ version, retired }) => (retired ? `${version}, retired` : version) },
          { title: "Format", minor: true, cell: ({ definition }) => FORMATS[definition.format] },
          { title: "Passed", kind: "number", cell: ({ passed }) => <Count value={passed ?? 0} /> },
          { title: "Last seen", cell: ({ last_seen }) => <Time seconds={last_seen} /> },
        ]}
      />
    </Card>
  );
}

function Definition({ detail: { versions, summary } }: { detail: Detail }) {
  const wanted = useParam("version");
  const shown = versions.find(({ version }) => `${version}` === wanted) ?? versions.at(-1);
  if (!shown?.definition.source) return null;
  const { format, message } = shown.definition;
  const source = indented(shown.definition.source).trim();
  const options = versions.map(({ version }) => `${version}`);
  const tools = (
    <>
      {options.length > 1 && (
        <Choice
          label="Version"
          options={options}
          value={`${shown.version}`}
          choose={(version) => setParams({ version })}
        />
      )}
      <a
        class="button"
        href={href("/schemas/try", { name: summary.name, filter: summary.topics[0], format, message, source })}
      >
        Draft new version
      </a>
    </>
  );
  return (
    <Card title="Definition" tools={tools}>
      <Code label="Definition" text={source} />
    </Card>
  );
}

function Flagged({ name, total }: { name: string; total: number }) {
  const [isShown, setShown] = useState(false);
  const discard = total > 0 && (
    <FormAction
      label="Discard"
      minRole="administrator"
      danger
      submit="Discard"
      run={() => post("/v1/schemas/flagged/discard", { name })}
      done={({ taken }) => `Discarded ${plural(taken, "flagged message")}.`}
    >
      <p>This deletes all flagged messages and cannot be undone.</p>
    </FormAction>
  );
  return (
    <Card title="Flagged messages" tools={discard}>
      {total === 0 && <Empty title="Nothing to review" />}
      {total > 0 && (
        <NeedsRole minRole="operator" what="Payload access">
          {isShown ? (
            <FlaggedTable name={name} />
          ) : (
            <Empty title={plural(total, "flagged message")}>
              <button type="button" onClick={() => setShown(true)}>
                Show oldest
              </button>
            </Empty>
          )}
        </NeedsRole>
      )}
    </Card>
  );
}

function FlaggedTable({ name }: { name: string }) {
  const [shown, show] = useState<Schemas["FlaggedMessage"]>();
  return (
    <>
      <Loaded query={useQuery(() => post("/v1/schemas/flagged/list", { name }), name)}>
        {({ messages }) => (
          <Table
            label="Flagged messages"
            rows={messages}
            id={({ id }) => id}
            empty={<Empty title="Nothing to review" />}
            columns={[
              { title: "Published", minor: true, cell: (row) => <Time ms={row.at_ms} /> },
              { title: "Publisher", minor: true, cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.reason} /> },
              {
                title: "Payload",
                cell: (row) => (
                  <button type="button" class="link" onClick={() => show(row)}>
                    <PayloadLine payload={row.payload} />
                  </button>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {shown && (
        <Dialog title="Flagged message" close={() => show(undefined)}>
          <DescriptionList rows={{ Topic: <Name text={shown.topic} />, Reason: <Sentence text={shown.reason} /> }} />
          <Payload topic={shown.topic} payload={shown.payload} />
        </Dialog>
      )}
    </>
  );
}
