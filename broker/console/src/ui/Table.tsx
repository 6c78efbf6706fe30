import type { ComponentChildren } from "preact";
import { Scroll } from "./Layout";

export interface Column<T> {
  title: string;
  cell: (row: T) => ComponentChildren;
  /** `number` is right-aligned, `prose` wraps, and `tools` has a hidden title. */
  kind?: "number" | "prose" | "tools";
  /** Hides the column on narrow screens. */
  minor?: boolean;
  /** Makes the title a button that sorts by this column. */
  order?: { isOn: boolean; direction: "ascending" | "descending"; choose: () => void };
}

interface TableProps<T> {
  label: string;
  rows: T[];
  columns: (Column<T> | false)[];
  /** A stable row key, which preserves focus and open dialogs when the list changes. */
  id?: (row: T) => unknown;
  isChosen?: (row: T) => boolean;
  empty: ComponentChildren;
}

export function Table<T>({ label, rows, columns, id, isChosen, empty }: TableProps<T>) {
  if (rows.length === 0) return <>{empty}</>;
  const shown = columns.filter((column) => column !== false);
  const classOf = ({ kind, minor }: Column<T>) => [kind, minor && "minor"].filter(Boolean).join(" ") || undefined;
  return (
    <Scroll label={label}>
      <table>
        <thead>
          <tr>
            {shown.map((column) => (
              <th
                key={column.title}
                class={classOf(column)}
                aria-sort={column.order?.isOn ? column.order.direction : undefined}
              >
                {column.order ? (
                  <button type="button" onClick={column.order.choose}>
                    {column.title}
                  </button>
                ) : (
                  <span>{column.title}</span>
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row, at) => (
            <tr key={id ? id(row) : at} class={isChosen?.(row) ? "chosen" : undefined}>
              {shown.map((column) => (
                <td key={column.title} class={classOf(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </Scroll>
  );
}
