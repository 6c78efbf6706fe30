// A payload as JSON, text or hex, or as its schema decodes it.

import { useMemo, useRef, useState } from "preact/hooks";
import { post, type Schemas } from "../api/client";
import { useQuery } from "../api/query";
import { download } from "../text/download";
import { bytes, visible } from "../text/format";
import { asText, bestForm, fromBase64, hex, hexDump, indented, isComplete, type PayloadForm } from "../text/payload";
import { Choice } from "./Form";
import { Scroll } from "./Layout";
import { Name } from "./Text";

/** Rendering more would slow the page. The rest can be downloaded. */
const SHOWN_BYTES_MAX = 64 * 1024;
const LINE_BYTES_MAX = 240;

export function Code({ label, text }: { label: string; text: string }) {
  return (
    <Scroll label={label}>
      <pre>{visible(text)}</pre>
    </Scroll>
  );
}

/** Keeps the previous result while the topic's next payload is decoded. */
function useDecoded(topic: string | null | undefined, payload: Schemas["Payload"], isWanted: boolean) {
  const request = topic && isWanted && isComplete(payload) && { topic, payload_base64: payload.base64 };
  const { data, error } = useQuery(async () => (request ? post("/v1/schemas/decode", request) : null), request);
  const last = useRef({ topic, data });
  if (data !== undefined || error || last.current.topic !== topic) last.current = { topic, data };
  return last.current.data;
}

export function Payload({ topic, payload }: { topic?: string | null; payload: Schemas["Payload"] }) {
  const all = useMemo(() => fromBase64(payload.base64), [payload.base64]);
  const data = all.subarray(0, SHOWN_BYTES_MAX);
  const isCut = data.length < payload.bytes;
  const [chosen, choose] = useState<PayloadForm | "Decoded">();
  const plain = bestForm(data, isCut);
  const decoded = useDecoded(topic, payload, plain !== "JSON");
  const forms = [...(decoded ? (["Decoded"] as const) : []), "JSON", "Text", "Hex"] as const;
  const form = forms.find((form) => form === chosen) ?? (decoded ? "Decoded" : plain);
  const text = decoded && form === "Decoded" ? decoded.json.slice(0, SHOWN_BYTES_MAX) : new TextDecoder().decode(data);
  return (
    <div class="payload">
      <div class="tools">
        <Choice label="Payload format" options={forms} value={form} choose={choose} />
        <span class="faint grow">
          {isCut && `the first ${bytes(data.length)} of `}
          {bytes(payload.bytes)}
          {decoded ? `, ${visible(decoded.read_by)}` : asText(data, isCut) === undefined && ", not UTF-8"}
        </span>
        <button type="button" onClick={() => download("payload.bin", all)}>
          {all.length < payload.bytes ? `Download ${bytes(all.length)}` : "Download"}
        </button>
      </div>
      <Code label="Payload" text={form === "Hex" ? hexDump(data) : form === "Text" ? text : indented(text)} />
    </div>
  );
}

/** A single-line payload preview. */
export function PayloadLine({ payload }: { payload: Schemas["Payload"] }) {
  const data = fromBase64(payload.base64.slice(0, (LINE_BYTES_MAX / 3) * 4));
  const isCut = data.length < payload.bytes;
  return (
    <code class="value">
      <Name text={bestForm(data, isCut) === "Hex" ? hex(data) : asText(data, isCut)?.replace(/\s+/g, " ").trim()} />
    </code>
  );
}
