// Why a device is silent: a headline, the topic, the rule and the next step.

import { messageOf, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href } from "../../app/router";
import { Icon } from "../../ui/Icon";
import { DescriptionList } from "../../ui/Layout";
import { Name, Sentence, Time } from "../../ui/Text";

type Found = Schemas["GatheredDeviceDiagnosis"];

const TONES = { healthy: "good", problem: "warn", offline: "plain", unknown: "plain" } as const;
const ACL_ACTIONS = ["publish", "subscribe", "receive"] as const;

export function useDiagnosis(clientId: string) {
  return useQuery(() => post("/v1/devices/describe", { client_id: clientId }), clientId, 3000);
}

export function Diagnosis({ found }: { found: Found }) {
  const verdict = found.verdict ?? "unknown";
  const { headline, topic, rule, next_step, refusal, device, dormant_subscriptions: dormant = [] } = found;
  const action = refusal ? ACL_ACTIONS.find((it) => it === refusal.kind) : dormant[0] && "subscribe";
  const check =
    action &&
    topic &&
    device &&
    href("/rights/check", { user: device.username, client: device.client_id, action, topic });
  const others = dormant.filter((filter) => filter !== topic);
  return (
    <section class={`diagnosis ${TONES[verdict]}`} aria-label="Diagnosis">
      <Icon name={verdict === "healthy" ? "check" : verdict === "problem" ? "alert" : "question"} />
      <h2 aria-live="polite">
        <Sentence text={headline} />
      </h2>
      <DescriptionList
        rows={{
          Topic: topic && (
            <code>
              <Name text={topic} />
            </code>
          ),
          Rule: rule && <Sentence text={rule} />,
          Time: refusal && <Time ms={refusal.at_ms} />,
          "Dormant filters": others.length > 0 && (
            <span class="list">
              {others.map((filter) => (
                <Name key={filter} text={filter} />
              ))}
            </span>
          ),
          "Next step": next_step && (
            <>
              <Sentence text={messageOf(next_step)} /> {check && <a href={check}>Check this topic</a>}
            </>
          ),
        }}
      />
    </section>
  );
}
