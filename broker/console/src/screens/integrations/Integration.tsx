// Detail page for a rule, sink or bridge.

import { post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, useChoice, useParam } from "../../app/router";
import { count, plural } from "../../text/format";
import { Card, DescriptionList, Heading, Stats } from "../../ui/Layout";
import { Code } from "../../ui/Payload";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Count, Name, Sentence, Time } from "../../ui/Text";
import { Origin } from "../access-control/Records";
import { DeadLetters } from "./DeadLetters";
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
