// A topic's last known value: from live traffic, a stream or its retained message.

import { useState } from "preact/hooks";
import { get, post, type Schemas } from "../../api/client";
import { useQuery } from "../../api/query";
import { href, withParams } from "../../app/router";
import { useHasRole } from "../../app/session";
import { bytes } from "../../text/format";
import { Card } from "../../ui/Layout";
import { Payload, PayloadLine } from "../../ui/Payload";
import { Empty, LiveNotices, Loaded } from "../../ui/States";
import { Table } from "../../ui/Table";
import { Name, Time } from "../../ui/Text";
import { NumberChart, useWatch } from "./Messages";

/** Each page searches for up to two seconds. */
const PAGES_MAX = 3;
/** A larger retained message is fetched only when its topic is opened. */
const PREVIEW_BYTES_MAX = 16_384;

function matches(filter: string, topic: string): boolean {
  const [wanted, levels] = [filter.split("/"), topic.split("/")];
  const isOpen = wanted.at(-1) === "#";
  const fixed = isOpen ? wanted.slice(0, -1) : wanted;
  const hasLength = isOpen ? levels.length >= fixed.length : levels.length === fixed.length;
  return hasLength && fixed.every((level, at) => level === "+" || level === levels[at]);
}

/** A stream is preferred, because it also has messages that were not retained, and their times. */
async function loadStored(topic: string) {
  const { streams } = await get("/v1/streams");
  const stream = streams.find(({ stream }) => stream?.topics.some((filter) => matches(filter, topic)))?.name;
  let end: string | null | undefined;
  for (let pages = 0; stream && end !== null && pages < PAGES_MAX; pages += 1) {
    const { messages, next } = await post("/v1/streams/search", {
      name: stream,
      filter: topic,
      end,
      limit: 1,
      payload_bytes_max: 1 << 20,
    });
    if (messages[0]) return { stream, payload: messages[0].payload, at_ms: messages[0].id / 1000 };
    end = next ?? null;
  }
  return { stream, payload: (await post("/v1/retained/read", { topic }))?.payload, searchedUntil: end };
}

export function LastValue({ topic, known }: { topic: string; known?: Schemas["Payload"] | null }) {
  const live = useWatch(topic);
  const stored = useQuery(() => loadStored(topic), topic);
  const fresh = (live.isOn && live.items[0]?.payload) || known;
  const stream = stored.data?.stream;
  return (
    <>
      <LiveNotices live={live} />
      {fresh ? (
        <Payload topic={topic} payload={fresh} />
      ) : (
        <Loaded query={stored}>
          {({ payload, at_ms }) =>
            payload ? (
              <>
                <p class="faint">
                  {at_ms ? (
                    <>
                      Stored <Time ms={at_ms} />
                    </>
                  ) : (
                    "Retained message"
                  )}
                </p>
                <Payload topic={topic} payload={payload} />
              </>
            ) : (
              <Empty title="Waiting for a message">No stored value was found for this topic.</Empty>
            )
          }
        </Loaded>
      )}
      <NumberChart messages={live.items} />
      {stream && (
        <p class="note">
          <a href={href("/stream", { name: stream, filter: topic })}>History in the stream {stream}</a>
          {stored.data?.searchedUntil && (
            <>
              {" "}
              (searched back to <Time ms={Number(stored.data.searchedUntil) / 1000} />)
            </>
          )}
        </p>
      )}
    </>
  );
}

interface RetainedValuesProps {
  search: string;
  items: Schemas["MessageSummary"][];
  more: boolean;
}

/** Retained messages that the live tree lacks. Payload access is audited, so values need a search or a click. */
export function RetainedValues({ search, items, more }: RetainedValuesProps) {
  const [isAsked, setAsked] = useState(false);
  const mayRead = useHasRole("operator");
  const hasValues = mayRead && (isAsked || search !== "");
  if (items.length === 0) return null;
  const tools = (
    <>
      {!mayRead && <small>Values require the operator role</small>}
      {more && <a href={href("/topics/retained", { search })}>All retained messages</a>}
      {mayRead && !hasValues && (
        <button type="button" onClick={() => setAsked(true)}>
          Show values
        </button>
      )}
    </>
  );
  return (
    <Card title="Retained messages" tools={tools}>
      <Table
        label="Retained messages"
        rows={items}
        id={(row) => row.topic}
        empty={null}
        columns={[
          {
            title: "Topic",
            cell: ({ topic }) => (
              <a href={withParams({ topic })}>
                <Name text={topic} />
              </a>
            ),
          },
          hasValues && {
            title: "Value",
            kind: "prose",
            cell: ({ topic, payload_bytes }) =>
              payload_bytes > PREVIEW_BYTES_MAX ? (
                <span class="faint">Too large for a preview</span>
              ) : (
                <RetainedValue topic={topic} />
              ),
          },
          { title: "Size", kind: "number", minor: hasValues, cell: (row) => bytes(row.payload_bytes) },
        ]}
      />
    </Card>
  );
}

function RetainedValue({ topic }: { topic: string }) {
  const { data, error } = useQuery(() => post("/v1/retained/read", { topic }), topic);
  return data ? <PayloadLine payload={data.payload} /> : <span class="faint">{error}</span>;
}
