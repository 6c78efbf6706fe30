// Checks whether a user is authorised for an action on a topic.

import { type Body, post } from "../../api/client";
import { useQuery } from "../../api/query";
import { useChoice, useRoute } from "../../app/router";
import { Field, QueryForm, Select } from "../../ui/Form";
import { Card } from "../../ui/Layout";
import { Empty, Loaded, Notice } from "../../ui/States";
import { Sentence } from "../../ui/Text";
import { EffectivePermissions } from "./EffectivePermissions";
import { Origin } from "./Records";

const ACTIONS = ["publish", "subscribe", "receive", "unsubscribe", "replay"] as const;

export function PermissionCheck() {
  const { params } = useRoute();
  const [username, client, topic] = ["user", "client", "topic"].map((name) => params.get(name));
  const action = useChoice("action", ACTIONS);
  const client_id = client ?? username ?? "";
  return (
    <>
      <Card>
        <QueryForm names={["user", "client", "action", "topic"]} submit="Check">
          <Field label="User" name="user" initial={username} placeholder="anonymous" />
          <Field label="Client ID" name="client" initial={client} placeholder="same as username" />
          <Select label="Action" name="action" options={ACTIONS} initial={action} />
          <Field label="Topic or filter" name="topic" initial={topic} required />
        </QueryForm>
      </Card>
      {topic && <Decision request={{ username, client_id, action, topic }} />}
      {topic || username ? (
        <EffectivePermissions username={username} clientId={client_id} />
      ) : (
        <Card>
          <Empty title="Enter a username and a topic">
            The check evaluates the active ACLs and shows which rule applies.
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
            <strong>{isAllowed ? "Allowed:" : "Denied:"}</strong> <Sentence text={refusal ?? sentence ?? ""} />{" "}
            {source && !refusal && <Origin source={source} />}
          </Notice>
        );
      }}
    </Loaded>
  );
}
