/** The texts and values of a test case. */
import { uncoloured, visible } from "../format";
import { itemsOf, parseJson } from "../json";
import type { Parameter } from "../problems/signature";
import { texts } from "../texts";

/** Rows up to which a value is shown as a table. */
const ROWS = 200;

export function Text({ title, text }: { title: string; text: string }) {
  return (
    <section>
      <h3>{title}</h3>
      <pre class="output" tabIndex={0} role="group" aria-label={title}>
        {uncoloured(text) || <span class="soft">{texts.results.nothing}</span>}
      </pre>
    </section>
  );
}

interface ValueProps {
  title: string;
  text: string;
  /** Set if the value is a table of an SQL problem. */
  columns?: Parameter[] | undefined;
}

export function Value({ title, text, columns }: ValueProps) {
  const rows = columns && itemsOf(text)?.map((row) => itemsOf(row) ?? []);
  if (!rows || rows.length > ROWS || rows.some((row) => row.length !== columns.length)) {
    return <Text title={title} text={text} />;
  }
  return <Grid title={title} head={columns.map(({ name }) => name)} rows={rows} />;
}

interface SequenceProps {
  /** Lists in JSON, with one item for each call. */
  methods: string;
  passed: string;
  returned: string;
  expected: string | undefined;
}

/** The calls on an object, each with its result. */
export function Sequence({ methods, passed, returned, expected }: SequenceProps) {
  const names = itemsOf(methods) ?? [];
  const lists = itemsOf(passed);
  const results = itemsOf(returned);
  const answers = itemsOf(expected ?? "");
  if (!lists || results?.length !== names.length || names.length > ROWS) {
    return null;
  }

  const rows = names.map((name, place) => [
    `${String(parseJson(name))}(${lists[place]?.slice(1, -1) ?? ""})`,
    results[place] ?? "",
    ...(answers ? [answers[place] ?? ""] : []),
  ]);
  const labels = texts.results;
  const head = [labels.call, labels.returned, ...(answers ? [labels.expected] : [])];
  return <Grid title={labels.sequence} head={head} rows={rows} />;
}

function Grid({ title, head, rows }: { title: string; head: string[]; rows: string[][] }) {
  return (
    <section>
      <h3>{title}</h3>
      <div class="value-table" tabIndex={0} role="group" aria-label={title}>
        <table>
          <thead>
            <tr>
              {head.map((name, column) => (
                <th scope="col" key={column}>
                  {name}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {rows.map((cells, row) => (
              <tr key={row}>
                {cells.map((cell, column) => (
                  <td key={column}>{visible(cell)}</td>
                ))}
              </tr>
            ))}
            {rows.length === 0 && (
              <tr>
                <td class="soft" colSpan={head.length}>
                  {texts.results.noRows}
                </td>
              </tr>
            )}
          </tbody>
        </table>
      </div>
    </section>
  );
}
