// File downloads and CSV export.

type Cell = string | number | boolean | null | undefined;

/** Quotes a CSV cell, prefixing an apostrophe if a spreadsheet would interpret it as a formula. */
function quoted(cell: Cell): string {
  if (typeof cell !== "string") return String(cell ?? "");
  const text = /^[\s\p{Cc}]*[=+\-@＝＋－＠]|^[\t\r\n]/u.test(cell) ? `'${cell}` : cell;
  return `"${text.replaceAll('"', '""')}"`;
}

/** Times become ISO 8601. The API names them `…_ms` in milliseconds, and as listed here in seconds. */
function cellOf(key: string, value: unknown): Cell {
  const unit = key.endsWith("_ms") ? 1 : /_at$|^time$|^not_(before|after)$/.test(key) ? 1000 : 0;
  if (unit && typeof value === "number") return new Date(value * unit).toJSON();
  return typeof value === "object" && value ? JSON.stringify(value) : (value as Cell);
}

function line(cells: Cell[]): string {
  return `${cells.map(quoted).join(",")}\r\n`;
}

export function csvRows<T>(rows: T[], keys: (keyof T & string)[]): string {
  return rows.map((row) => line(keys.map((key) => cellOf(key, row[key])))).join("");
}

/** `parts` are results of `csvRows`. */
export function downloadCsv(name: string, keys: string[], parts: string[]): void {
  download(`${name}.csv`, new Blob(["\ufeff", line(keys.map((key) => key.replace(/_ms$/, ""))), ...parts]));
}

/** The MIME type prevents the browser from rendering the content. */
export function download(name: string, content: BlobPart): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
