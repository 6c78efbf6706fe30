// A payload as JSON, text or hex.

import { useMemo, useState } from "preact/hooks";
import type { Schemas } from "../api/client";
import { download } from "../text/download";
import { bytes, visible } from "../text/format";
import { asText, bestForm, fromBase64, hex, hexDump, indented, type PayloadForm } from "../text/payload";
import { Choice } from "./Form";
import { Scroll } from "./Layout";
import { Name } from "./Text";

/** More would make the page slow. A download has the rest. */
const SHOWN_BYTES_MAX = 64 * 1024;
const LINE_BYTES_MAX = 240;

export function Code({ label, text }: { label: string; text: string }) {
  return (
    <Scroll label={label}>
      <pre>{visible(text)}</pre>
    </Scroll>
  );
}

export function Payload({ payload }: { payload: Schemas["Payload"] }) {
  const all = useMemo(() => fromBase64(payload.base64), [payload.base64]);
  const data = all.subarray(0, SHOWN_BYTES_MAX);
  const isCut = data.length < payload.bytes;
  const [chosen, choose] = useState<PayloadForm>();
  const form = chosen ?? bestForm(data, isCut);
  const text = new TextDecoder().decode(data);
  return (
    <div class="payload">
      <div class="tools">
        <Choice label="Form of the payload" options={["JSON", "Text", "Hex"]} value={form} choose={choose} />
        <span class="faint grow">
          {isCut && `the first ${bytes(data.length)} of `}
          {bytes(payload.bytes)}
          {asText(data, isCut) === undefined && ", not UTF-8"}
        </span>
        <button type="button" onClick={() => download("payload.bin", all)}>
          {all.length < payload.bytes ? `Download ${bytes(all.length)}` : "Download"}
        </button>
      </div>
      <Code label="Payload" text={form === "Hex" ? hexDump(data) : form === "JSON" ? indented(text) : text} />
    </div>
  );
}

/** The beginning of a payload, on one line. */
export function PayloadLine({ payload }: { payload: Schemas["Payload"] }) {
  const data = fromBase64(payload.base64.slice(0, (LINE_BYTES_MAX / 3) * 4));
  const isCut = data.length < payload.bytes;
  return (
    <code class="value">
      <Name text={bestForm(data, isCut) === "Hex" ? hex(data) : asText(data, isCut)?.replace(/\s+/g, " ").trim()} />
    </code>
  );
}
