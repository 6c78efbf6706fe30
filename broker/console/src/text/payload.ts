// Encoding, decoding and formatting of binary payloads.

export type PayloadForm = "JSON" | "Text" | "Hex";

const FIELDS_MAX = 24;
const DEPTH_MAX = 32;

export function fromBase64(base64: string): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(atob(base64), (letter) => letter.charCodeAt(0));
}

export function toBase64(data: Uint8Array | string): string {
  const raw = typeof data === "string" ? new TextEncoder().encode(data) : data;
  return btoa(Array.from(raw, (byte) => String.fromCharCode(byte)).join(""));
}

export function fromHex(text: string): Uint8Array {
  const digits = text.replace(/\s/g, "");
  if (!/^([0-9a-f]{2})*$/i.test(digits)) throw new Error("the payload must consist of pairs of hexadecimal digits");
  return Uint8Array.from(digits.match(/../g) ?? [], (pair) => Number.parseInt(pair, 16));
}

/** Decodes UTF-8, or returns `undefined` if it is invalid. `isCut` allows a truncated final character. */
export function asText(data: Uint8Array, isCut = false): string | undefined {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(data, { stream: isCut });
  } catch {
    return undefined;
  }
}

function parsed(text: string | undefined): unknown {
  try {
    return JSON.parse(text ?? "");
  } catch {
    return undefined;
  }
}

export function bestForm(data: Uint8Array, isCut: boolean): PayloadForm {
  const text = asText(data, isCut);
  if (text === undefined || /(?![\t\n\r])\p{Cc}/u.test(text)) return "Hex";
  return typeof parsed(text) === "object" ? "JSON" : "Text";
}

/** Indents JSON token by token, preserving large numbers and duplicate keys. */
export function indented(text: string): string {
  if (parsed(text) === undefined) return text;
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, DEPTH_MAX))}`;
  return text.replace(/"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|\s+/g, (token) => {
    if (token === "{" || token === "[") depth += 1;
    if (token === "}" || token === "]") depth -= 1;
    if (token === "{" || token === "[" || token === ",") return token + line();
    if (token === "}" || token === "]") return line() + token;
    return token === ":" ? ": " : token.trim();
  });
}

export function hex(data: Uint8Array): string {
  return Array.from(data, (byte) => byte.toString(16).padStart(2, "0")).join(" ");
}

export function hexDump(data: Uint8Array): string {
  const lines = [];
  for (let at = 0; at < data.length; at += 16) {
    const row = data.subarray(at, at + 16);
    const letters = Array.from(row, (byte) => (byte > 31 && byte < 127 ? String.fromCharCode(byte) : "·"));
    lines.push(`${at.toString(16).padStart(6, "0")}  ${hex(row).padEnd(47)}  ${letters.join("")}`);
  }
  return lines.join("\n");
}

/** Object keys and array indices. */
export type Path = (string | number)[];

/** The first numbers, booleans and numeric strings of a JSON payload, by their paths. A bare one has the path `value`. */
export function numbersIn(data: Uint8Array, nameOf = (path: Path) => path.join(".") || "value"): Map<string, number> {
  const found = new Map<string, number>();
  const visit = (value: unknown, path: Path) => {
    if (found.size >= FIELDS_MAX || path.length > DEPTH_MAX) return;
    const isText = typeof value === "string" && /^-?\d+(\.\d+)?$/.test(value);
    const number = isText || typeof value === "boolean" ? Number(value) : value;
    if (typeof number === "number" && Number.isFinite(number)) found.set(nameOf(path), number);
    if (typeof value !== "object" || value === null) return;
    for (const [key, inner] of Object.entries(value)) visit(inner, [...path, Array.isArray(value) ? Number(key) : key]);
  };
  visit(parsed(asText(data)), []);
  return found;
}

/** Whether the payload is complete rather than truncated. */
export function isComplete({ base64, bytes }: { base64: string; bytes: number }): boolean {
  return atob(base64).length === bytes;
}
