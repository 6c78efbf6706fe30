// A place in a stream. People type local times, but the API and links have UTC.

import { stamp } from "../../text/format";

export const START_FORMS = "Write first, new, -15m, a local time such as 2026-03-01 14:05, or a message's identifier.";

/** Any other text than a time stays as it is, and the broker judges it. */
export function toStart(typed: string): string {
  const text = typed.trim();
  const [, day, time = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](.+))?$/.exec(text) ?? [];
  return (day && new Date(`${day}T${time}`).toJSON()) || text;
}

export function toTyped(start: string): string {
  const atMs = start.endsWith("Z") ? Date.parse(start) : Number.NaN;
  return Number.isNaN(atMs) ? start : stamp(atMs).replace(/(:00)?\.000$/, "");
}
