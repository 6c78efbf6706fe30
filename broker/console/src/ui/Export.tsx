// Exports every match of a list as CSV.

import type { Schemas } from "../api/client";
import { csvRows, downloadCsv } from "../text/download";
import { plural } from "../text/format";
import { Action, showToast } from "./Action";

/** Bounds the browser's memory. */
const CHARACTERS_MAX = 400e6;

interface ExportProps<P, T, C> {
  name: string;
  load: (after: C | undefined) => Promise<P>;
  rows: (page: P) => T[];
  /** The cursor of the next page, if there is one. */
  next: (page: P) => C | null | undefined | false;
  columns: (keyof T & string)[];
}

export function Export<P, T, C>({ name, load, rows, next, columns }: ExportProps<P, T, C>) {
  const run = async () => {
    const [parts, silent] = [[] as string[], new Set<string>()];
    let [total, characters] = [0, 0];
    let cursor: C | undefined;
    do {
      const page = await load(cursor);
      const found = rows(page);
      const text = csvRows(found, columns);
      parts.push(text);
      [total, characters] = [total + found.length, characters + text.length];
      for (const { broker } of (page as { silent?: Schemas["SilentBroker"][] }).silent ?? []) silent.add(broker);
      cursor = next(page) || undefined;
      showToast(`Exporting ${plural(total, "row")}…`, "info");
    } while (cursor !== undefined && characters < CHARACTERS_MAX);
    downloadCsv(name, columns, parts);
    const gaps = [
      silent.size > 0 && `${[...silent].join(", ")} did not respond.`,
      cursor !== undefined && "There are more matches: narrow the search.",
    ].filter(Boolean);
    showToast([`Exported ${plural(total, "row")}.`, ...gaps].join(" "), gaps.length > 0 ? "warn" : "good");
  };
  return <Action label="Export" run={run} />;
}
