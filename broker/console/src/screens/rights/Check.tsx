// Can this user do that?

import { type Body, post } from "../../api/client";
import { useQuery } from "../../api/query";
import { useChoice, usePlace } from "../../app/place";
import { Field, Question, Select } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Sentence } from "../../ui/Text";
import { Effective } from "./Effective";
import { Origin } from "./Records";

const ACTIONS = ["publish", "subscribe", "receive", "unsubscribe", "replay"] as const;

export function Check() {
  const { params } = usePlace();
  const [username, client, topic] = ["user", "client", "topic"].map((name) => params.get(name));
  const action = useChoice("action", ACTIONS);
  const client_id = client ?? username ?? "";
  return (
    <>
      <Card>
        <Question names={["user", "client", "action", "topic"]} submit="Check">
          <Field label="User" name="user" initial={username} placeholder="anonymous" />
          <Field label="Client identifier" name="client" initial={client} placeholder="the user's name" />
          <Select label="Action" name="action" options={ACTIONS} initial={action} />
          <Field label="Topic or filter" name="topic" initial={topic} required />
        </Question>
      </Card>
      {topic && <Decision request={{ username, client_id, action, topic }} />}
      {topic || username ? (
        <Effective username={username} clientId={client_id} />
      ) : (
        <Card>
          <Empty title="Name a user and a topic">
            The brokers answer with the rights in force, and name the rule that decides.
          </Empty>
        </Card>
      )}
    </>
  );
}

function Decision({ request }: { request: Body<"/v1/policy/explain"> }) {
  return (
    <Loaded query={useQuery(() => post("/v1/policy/explain", request), request)}>
      {({ explanation, refusal, sentence, source }) => {
        const isAllowed = explanation.isAllowed && !refusal;
        return (
          <Notice tone={isAllowed ? "good" : "bad"}>
            <strong>{isAllowed ? "Yes:" : "No:"}</strong> <Sentence text={refusal ?? sentence ?? ""} />{" "}
            {source && !refusal && <Origin source={source} />}
          </Notice>
        );
      }}
    </Loaded>
  );
}
