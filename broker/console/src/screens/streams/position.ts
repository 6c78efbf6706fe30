// Stream positions. Users enter local times, but the API and URLs use UTC.

import { stamp } from "../../text/format";

export const START_FORMS = "Enter first, new, -15m, a local time such as 2026-03-01 14:05, or a message ID.";

/** Converts a local time to UTC. Other input is passed through for the broker to validate. */
export function toStart(typed: string): string {
  const text = typed.trim();
  const [, day, time = "00:00"] = /^(\d{4}-\d\d-\d\d)(?:[ T](.+))?$/.exec(text) ?? [];
  return (day && new Date(`${day}T${time}`).toJSON()) || text;
}

export function toTyped(start: string): string {
  const atMs = start.endsWith("Z") ? Date.parse(start) : Number.NaN;
  return Number.isNaN(atMs) ? start : stamp(atMs).replace(/(:00)?\.000$/, "");
}
