// Detail page for a rule, sink or bridge.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, useChoice, useParam } from "../../app/router";
import { useHasRole } from "../../app/session";
import { count, plural } from "../../text/format";
import { FormAction } from "../../ui/Action";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Code } from "../../ui/Payload";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Count, Name, Sentence, Time } from "../../ui/Text";
import { Origin } from "../access-control/Records";
import { lagOf, State, useIntegrations } from "./Integrations";

type Named = Schemas["IntegrationName"];

export function Integration() {
  const named = { kind: useChoice("kind", ["rule", "sink", "bridge"]), name: useParam("name") };
  const all = useIntegrations();
  const status = all.data?.integrations.find(({ kind, name }) => kind === named.kind && name === named.name);
  return (
    <>
      <Heading
        title={<Name text={named.name} />}
        above={["/rules", "Rules, sinks and bridges"]}
        badges={status && <State of={status} />}
      />
      <Loaded query={all}>
        {() =>
          status ? (
            <>
              <Statistics status={status} />
              <Definition named={named} />
              {status.dead_letters && (
                <DeadLetters key={named.name} named={named} total={status.dead_letters.messages} />
              )}
            </>
          ) : (
            <Empty title={`No such ${named.kind}`}>It was deleted, or it is not active yet.</Empty>
          )
        }
      </Loaded>
    </>
  );
}

function Statistics({ status }: { status: Schemas["IntegrationStatus"] }) {
  const { counts, queue, backlog, problem, last_error: error } = status;
  const stats = {
    ...(status.kind !== "sink" && { Received: count(counts.received) }),
    ...(status.kind === "rule" && { Matched: count(counts.matched) }),
    Delivered: count(counts.delivered),
    Retries: count(counts.retries),
    Failed: <Count value={counts.failed} tone="warn" />,
    ...(queue && { Queued: count(queue.messages), Lag: lagOf(status) }),
    ...(backlog && {
      "Stream backlog": <a href={href("/stream", { name: backlog.stream })}>{count(backlog.lag)}</a>,
    }),
  };
  return (
    <>
      {problem && (
        <Notice tone="bad">
          <Sentence text={problem} />
        </Notice>
      )}
      {!problem && error && (
        <Notice tone="warn">
          Last error, <Time seconds={error.at} />: <Sentence text={error.message} />
        </Notice>
      )}
      {queue && queue.dropped > 0 && (
        <Notice tone="bad">The queue overflowed and dropped {plural(queue.dropped, "message")}.</Notice>
      )}
      <Stats stats={stats} />
    </>
  );
}

function Definition({ named }: { named: Named }) {
  const query = useQuery(() => post("/v1/integrations/read", named), named);
  const sql = query.data?.sql;
  const trial = sql && (
    <a class="button" href={href("/rules/try", { sql })}>
      Test SQL
    </a>
  );
  return (
    <Card title="Definition" tools={trial}>
      <Loaded query={query}>
        {(definition) => (
          <>
            {sql && <Code label="SQL" text={sql.trim()} />}
            <DescriptionList
              rows={{
                Origin: <Origin source={definition} />,
                Topics: definition.topics.join(", "),
                Target: definition.target,
                Actions:
                  definition.actions.length > 0 &&
                  definition.actions.map(({ text, uses }) => (
                    <div key={text}>{uses ? <a href={href("/integration", uses)}>{text}</a> : text}</div>
                  )),
                "Dead letter topic": definition.dead_letter_topic,
              }}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
}

function DeadLetters({ named, total }: { named: Named; total: number }) {
  const [isShown, setShown] = useState(false);
  const canViewPayloads = useHasRole("administrator");
  const done = (verb: string) => (answer: Schemas["DeadLettersTaken"]) =>
    `${verb} ${plural(answer.taken, "dead letter")}.${answer.remaining > 0 ? ` Repeat for the remaining ${count(answer.remaining)}.` : ""}`;
  const tools = total > 0 && (
    <>
      <FormAction
        label="Replay"
        minRole="operator"
        submit="Replay"
        run={() => post("/v1/dead-letters/replay", named)}
        done={done("Replayed")}
      >
        <p>This requeues all dead letters. Messages that fail again return to this list.</p>
      </FormAction>
      <FormAction
        label="Discard"
        minRole="administrator"
        danger
        submit="Discard"
        run={() => post("/v1/dead-letters/discard", named)}
        done={done("Discarded")}
      >
        <p>This deletes all dead letters and cannot be undone.</p>
      </FormAction>
    </>
  );
  const offer = canViewPayloads ? (
    <button type="button" onClick={() => setShown(true)}>
      Show oldest
    </button>
  ) : (
    "Viewing dead letters requires the administrator role."
  );
  return (
    <Card title="Dead letters" tools={tools}>
      {total === 0 && (
        <Empty title="No dead letters">Undeliverable messages are stored here so that you can replay them.</Empty>
      )}
      {total > 0 &&
        (isShown ? <DeadLetterTable named={named} /> : <Empty title={plural(total, "dead letter")}>{offer}</Empty>)}
    </Card>
  );
}

function DeadLetterTable({ named }: { named: Named }) {
  return (
    <Loaded query={useQuery(() => post("/v1/dead-letters/list", named), named)}>
      {({ letters }) => (
        <Table
          label="Dead letters"
          rows={letters}
          empty={<Empty title="No dead letters" />}
          columns={[
            { title: "Published", minor: true, cell: (row) => <Time seconds={row.published_at} /> },
            { title: "Topic", cell: (row) => <Name text={row.topic} /> },
            { title: "Publisher", minor: true, cell: (row) => <ClientLink id={row.client_id} /> },
            { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.reason} /> },
            {
              title: "Payload",
              cell: (row) => (
                <code class="value">
                  <Name text={row.payload} />
                </code>
              ),
            },
          ]}
        />
      )}
    </Loaded>
  );
}
