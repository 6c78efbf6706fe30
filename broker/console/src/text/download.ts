// File downloads and CSV export.

type Cell = string | number | boolean | null | undefined;

/** Quotes a CSV cell, prefixing an apostrophe if a spreadsheet would interpret it as a formula. */
function quoted(cell: Cell): string {
  if (typeof cell !== "string") return String(cell ?? "");
  const text = /^[\s\p{Cc}]*[=+\-@＝＋－＠]|^[\t\r\n]/u.test(cell) ? `'${cell}` : cell;
  return `"${text.replaceAll('"', '""')}"`;
}

export function downloadCsv<T>(name: string, rows: T[], keys: (keyof T & string)[]): void {
  const cell = (value: unknown) => (typeof value === "object" && value ? JSON.stringify(value) : (value as Cell));
  const lines = [keys, ...rows.map((row) => keys.map((key) => cell(row[key])))];
  download(`${name}.csv`, `\ufeff${lines.map((line) => `${line.map(quoted).join(",")}\r\n`).join("")}`);
}

/** The MIME type prevents the browser from rendering the content. */
export function download(name: string, content: BlobPart): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([content], { type: "application/octet-stream" }));
  link.download = name;
  link.click();
  URL.revokeObjectURL(link.href);
}
