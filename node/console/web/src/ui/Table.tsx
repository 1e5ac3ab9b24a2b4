import type { ComponentChildren } from "preact";

export interface Column<T> {
  title: ComponentChildren;
  /** `number` aligns the cells to the right, and `wide` hides them on a phone. */
  class?: string;
  show: (row: T) => ComponentChildren;
  /** Cell below all rows, such as a sum. */
  footer?: string;
}

interface TableProps<T> {
  label: string;
  class?: string;
  /** Columns, or false in place of those that are not needed. The first one names the row. */
  columns: (Column<T> | false)[];
  rows: readonly T[];
  keyOf: (row: T) => string | number;
}

/** A table in a panel, which scrolls if it is too wide. */
export function Table<T>({ label, class: name, columns, rows, keyOf }: TableProps<T>) {
  const shown = columns.filter((column) => column !== false);
  return (
    <div class="panel table-scroll" tabIndex={0} role="region" aria-label={label}>
      <table class={name}>
        <thead>
          <tr>
            {shown.map(({ title, class: kind }, place) => (
              <th scope="col" class={kind} key={place}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {shown.map(({ show, class: kind }, place) => {
                const Cell = place === 0 ? "th" : "td";
                return (
                  <Cell scope={place === 0 ? "row" : undefined} class={kind} key={place}>
                    {show(row)}
                  </Cell>
                );
              })}
            </tr>
          ))}
        </tbody>
        {shown.some(({ footer }) => footer) && (
          <tfoot>
            <tr>
              {shown.map(({ footer, class: kind }, place) => (
                <td class={kind} key={place}>
                  {footer}
                </td>
              ))}
            </tr>
          </tfoot>
        )}
      </table>
    </div>
  );
}
