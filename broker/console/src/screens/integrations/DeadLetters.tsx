// The dead letters of a rule or bridge: page through them, open one, replay or discard one or all.

import { useState } from "preact/hooks";
import { post, type Schemas } from "../../api/client";
import { usePages, useQuery } from "../../api/query";
import { useHasRole } from "../../app/session";
import { count, plural } from "../../text/format";
import { Action, Dialog, FormAction } from "../../ui/Action";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Table } from "../../ui/Table";
import { ClientLink, Name, Sentence, Time } from "../../ui/Text";
import { Content } from "../topics/Messages";
import { testDeadLetter } from "./SqlTest";

type Named = Schemas["IntegrationName"];
type Letter = Schemas["NumberedDeadLetter"];

export function DeadLetters({ named, total }: { named: Named; total: number }) {
  const [isShown, setShown] = useState(false);
  const canViewPayloads = useHasRole("administrator");
  const done = (verb: string) => (answer: Schemas["DeadLettersTaken"]) =>
    `${verb} ${plural(answer.taken, "dead letter")}.${answer.remaining > 0 ? ` Repeat for the remaining ${count(answer.remaining)}.` : ""}`;
  const tools = total > 0 && (
    <>
      <FormAction
        label="Replay all"
        minRole="operator"
        submit="Replay"
        run={() => post("/v1/dead-letters/replay", named)}
        done={done("Replayed")}
      >
        <p>This requeues all dead letters. Messages that fail again return to this list.</p>
      </FormAction>
      <FormAction
        label="Discard all"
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
  const [shown, show] = useState<Letter>();
  // Hidden at once, because the list is only reloaded afterwards.
  const [taken, setTaken] = useState<number>();
  const pages = usePages(
    (after?: number) => post("/v1/dead-letters/page", { ...named, after, limit: 25 }),
    (page) => page.more && page.items.at(-1)?.number,
    named,
  );
  return (
    <>
      <Loaded query={pages}>
        {({ items }) => (
          <Table
            label="Dead letters"
            rows={items.filter((row) => row.number !== taken)}
            id={(row) => row.number}
            empty={<Empty title="No dead letters" />}
            columns={[
              { title: "Published", minor: true, cell: (row) => <Time seconds={row.published_at} /> },
              { title: "Topic", cell: (row) => <Name text={row.topic} /> },
              { title: "Publisher", minor: true, cell: (row) => <ClientLink id={row.client_id} /> },
              { title: "Reason", kind: "prose", cell: (row) => <Sentence text={row.reason} /> },
              {
                title: "Actions",
                kind: "tools",
                cell: (row) => (
                  <button type="button" onClick={() => show(row)}>
                    Open
                  </button>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {shown && (
        <Details named={named} letter={shown} close={() => show(undefined)} onTaken={() => setTaken(shown.number)} />
      )}
    </>
  );
}

interface DetailsProps {
  named: Named;
  letter: Letter;
  close: () => void;
  onTaken: () => void;
}

function Details({ named, letter, close, onTaken }: DetailsProps) {
  const request = { ...named, number: letter.number };
  const sql = useQuery(() => post("/v1/integrations/read", named), named).data?.sql;
  const take = async (path: "/v1/dead-letters/replay-one" | "/v1/dead-letters/discard-one") => {
    const { taken, remaining } = await post(path, request);
    if (taken === 0) throw new Error(remaining > 0 ? "the queue is full" : "this dead letter no longer exists");
    onTaken();
    close();
  };
  return (
    <Dialog title="Dead letter" close={close}>
      <div class="stack">
        <Notice tone="warn">
          <Sentence text={letter.reason} />
        </Notice>
        <Loaded query={useQuery(() => post("/v1/dead-letters/read", request), request)}>
          {(message) => {
            if (!message) return <Empty title="This dead letter no longer exists" />;
            const sample = { topic: letter.topic, client_id: letter.client_id, payload_base64: message.payload.base64 };
            return (
              <>
                <Content
                  {...message}
                  publisher={letter.client_id}
                  user_properties={message.user_properties.map(({ name, value }) => [name, value])}
                />
                <div class="tools">
                  <Action
                    label="Replay"
                    run={() => take("/v1/dead-letters/replay-one")}
                    done="Replayed 1 dead letter."
                  />
                  {sql && (
                    <button type="button" onClick={() => testDeadLetter(sql, sample)}>
                      Test SQL with it
                    </button>
                  )}
                  <FormAction
                    label="Discard"
                    danger
                    submit="Discard"
                    run={() => take("/v1/dead-letters/discard-one")}
                    done="Discarded 1 dead letter."
                  >
                    <p>This cannot be undone.</p>
                  </FormAction>
                </div>
              </>
            );
          }}
        </Loaded>
      </div>
    </Dialog>
  );
}
