// Inline text components. Always render client-supplied text with `Name`.

import type { ComponentChildren } from "preact";
import { href } from "../app/router";
import { count, markWhitespace, relative, stamp, visible } from "../text/format";

export type Tone = "good" | "warn" | "bad" | "info" | "plain";

const NAME_CHARACTERS_MAX = 200;
/** Similar names differ at their end, so this much of it always stays visible. */
const TAIL_CHARACTERS = 14;

/** Renders arbitrary text on one line, escaped. Long text loses its middle. */
export function Name({ text, none = "–" }: { text: string | null | undefined; none?: string }) {
  if (text == null) return <span class="faint">{none}</span>;
  if (text === "") return <span class="faint">(empty)</span>;
  const kept =
    text.length > NAME_CHARACTERS_MAX ? `${text.slice(0, NAME_CHARACTERS_MAX - 40)}…${text.slice(-40)}` : text;
  const shown = markWhitespace(visible(kept));
  if (shown.length <= 24) return <bdi class="name">{shown}</bdi>;
  const letters = Array.from(shown);
  const tail = letters.splice(-TAIL_CHARACTERS).join("");
  // The style sheet draws the tail. The text stays in one piece, for copying and screen readers.
  return (
    <bdi class="name long" title={shown} data-tail={tail}>
      <span>
        {letters.join("")}
        <span>{tail}</span>
      </span>
    </bdi>
  );
}

/** Renders a message from the broker, which may contain client-supplied text. */
export function Sentence({ text }: { text: string }) {
  const parts = visible(text.slice(0, 2000)).split(/`([^`]+)`/);
  return <span class="sentence">{parts.map((part, at) => (at % 2 ? <code key={at}>{part}</code> : part))}</span>;
}

export function ClientLink({ id }: { id: string | null | undefined }) {
  if (!id) return <Name text={null} />;
  return (
    <a href={href("/client", { id })}>
      <Name text={id} />
    </a>
  );
}

export function RecordLink({
  kind,
  name,
  text = name,
}: {
  kind: "user" | "group" | "role";
  name: string;
  text?: string;
}) {
  return (
    <a href={href("/rights/record", { kind, name })}>
      <Name text={text} />
    </a>
  );
}

/** A status label. The coloured dot is decorative. */
export function Status({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`status ${tone}`}>{children}</span>;
}

export function Tag({ tone = "plain", children }: { tone?: Tone; children: ComponentChildren }) {
  return <span class={`tag ${tone}`}>{children}</span>;
}

/** Zero is dimmed so that other numbers stand out. */
export function Count({ value, tone }: { value: number; tone?: Tone }) {
  return <span class={value === 0 ? "faint" : tone && `toned ${tone}`}>{count(value)}</span>;
}

interface TimeProps {
  seconds?: number | null;
  ms?: number | null;
  form?: "relative" | "clock" | "full";
}

export function Time({ seconds, ms, form = "relative" }: TimeProps) {
  const at = ms ?? (seconds == null ? undefined : seconds * 1000);
  if (at === undefined) return <Name text={null} />;
  const full = stamp(at);
  const shown = { relative: relative(at), clock: full.slice(11), full: full.slice(0, 19) }[form];
  return <time title={full}>{shown}</time>;
}

export function Meter({ percent }: { percent: number }) {
  const tone = percent >= 90 ? "bad" : percent >= 75 ? "warn" : "info";
  return (
    <span class={`meter ${tone}`} aria-hidden="true">
      <i style={{ width: `${Math.min(percent, 100)}%` }} />
    </span>
  );
}
