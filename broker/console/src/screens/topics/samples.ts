// Converts live messages to samples for rule and schema tests.

import type { Body, Schemas } from "../../api/client";
import { isComplete } from "../../text/payload";

export type Sample = NonNullable<Body<"/v1/rules/test">["messages"]>[number];

/** Keeps a test request below the broker's size limit. */
const CHARACTERS_MAX = 400_000;

export function payloadOf({ payload_base64: base64 = "" }: Sample): Schemas["Payload"] {
  return { base64, bytes: atob(base64).length };
}

/** The first messages whose payloads were not truncated. */
export function samplesOf(messages: Schemas["WatchedMessage"][], most: number): Sample[] {
  const samples: Sample[] = [];
  let characters = 0;
  for (const { topic, client_id, qos, retain, payload, properties } of messages) {
    if (!isComplete(payload)) continue;
    const user_properties = properties.user_properties as [string, string][];
    const sample = { topic, client_id: client_id ?? "", qos, retain, payload_base64: payload.base64, user_properties };
    characters += JSON.stringify(sample).length;
    if (samples.length === most || characters > CHARACTERS_MAX) break;
    samples.push(sample);
  }
  return samples;
}
