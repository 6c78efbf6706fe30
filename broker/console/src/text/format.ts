// Human-readable formatting of numbers, times and names.

const whole = new Intl.NumberFormat("en");
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 3 });

export function count(value: number): string {
  return whole.format(Math.round(value));
}

/** Three significant digits, such as `12.3K`. */
export function short(value: number): string {
  return compact.format(Math.abs(value) < 1 ? Number(value.toFixed(2)) : value);
}

/** Payload values, without the rounding errors of a mean. */
export const precise = new Intl.NumberFormat("en", { maximumSignificantDigits: 12 }).format;

export function plural(value: number, noun: string): string {
  return `${count(value)} ${noun}${value === 1 ? "" : "s"}`;
}

export function bytes(value: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(value, 1)) / 10), units.length - 1);
  const scaled = value / 1024 ** power;
  return `${scaled.toFixed(power > 0 && scaled < 10 ? 1 : 0)} ${units[power]}`;
}

/** Uses decimal units so that chart axes have round numbers. */
export function byteRate(value: number): string {
  return `${short(value).replace(/[A-Z]?$/, (unit) => ` ${{ K: "k", B: "G" }[unit] ?? unit}`)}B/s`;
}

export function duration(seconds: number): string {
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 90 * 60) return `${Math.round(seconds / 60)} min`;
  if (seconds < 48 * 3600) return `${Math.round(seconds / 3600)} h`;
  const days = Math.round(seconds / 86_400);
  return days < 1000 ? `${days} days` : `${Math.round(days / 365.25)} years`;
}

/** A time in microseconds, such as `2.5 µs` or `40 ms`. */
export function micros(value: number): string {
  if (value >= 90e6) return duration(value / 1e6);
  if (value >= 999_500) return `${short(value / 1e6)} s`;
  return value >= 999.5 ? `${short(value / 1000)} ms` : `${short(value)} µs`;
}

export function relative(atMs: number, nowMs = Date.now()): string {
  const seconds = (atMs - nowMs) / 1000;
  if (Math.abs(seconds) < 2) return "now";
  return seconds > 0 ? `in ${duration(seconds)}` : `${duration(-seconds)} ago`;
}

/** The local time as `2026-03-01 14:05:09.250`. */
export function stamp(atMs: number): string {
  const local = new Date(atMs - new Date(atMs).getTimezoneOffset() * 60_000);
  return local.toJSON()?.replace("T", " ").replace("Z", "") ?? "never";
}

/** `queue_full` and `keyCompromise` as words. */
export function words(name: string): string {
  return name.replace(/_|(?<=[a-z])(?=[A-Z])/g, " ").toLowerCase();
}

/** Escapes control and invisible characters that could hide or reorder client-supplied text. */
export function visible(text: string): string {
  return text.replace(/(?![\t\n ]|\r\n)[\p{Cc}\p{Cf}\p{Z}\p{Default_Ignorable_Code_Point}]/gu, (hidden) => {
    return `\\u{${hidden.codePointAt(0)?.toString(16)}}`;
  });
}

/** Marks easily missed whitespace: tabs, newlines, and spaces that are repeated, at either end or next to a `/`. */
export function markWhitespace(text: string): string {
  const marked = text.replace(/[\t\r\n]/g, (blank) => JSON.stringify(blank).slice(1, -1));
  return marked.replace(/(?<=^|\/) +| +(?=$|\/)| {2,}/g, (spaces) => "␣".repeat(spaces.length));
}
