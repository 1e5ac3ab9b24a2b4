/** The list of a class, as `quorun token import` prints it. It stays in the browser. */
import Papa from "papaparse";

export interface ClassList {
  head: string[];
  people: { owner: string; cells: string[] }[];
}

const rowsOf = (text: string): string[][] =>
  Papa.parse<string[]>(text, { skipEmptyLines: "greedy" }).data;

/** Reads a list without its tokens. Returns nothing if it has no column of owners. */
export function readList(text: string): ClassList | undefined {
  const [head = [], ...rows] = rowsOf(text);
  const owners = head.findLastIndex((name) => name.trim().toLowerCase() === "owner");
  const isShown = (_: string, at: number): boolean =>
    at !== owners && !rows.some((row) => row[at]?.trim().startsWith("quorun_"));
  const people = rows.map((row) => ({
    owner: row[owners]?.trim() ?? "",
    cells: head.map((_, at) => row[at] ?? "").filter(isShown),
  }));
  return owners < 0 ? undefined : { head: head.filter(isShown), people };
}

/** Adds the columns of a list to the CSV of the results, and a row for each who has not submitted. */
export function withList(csv: string, { head, people }: ClassList): string {
  const [[first = "", ...columns] = [], ...rows] = rowsOf(csv);
  const nothing = columns.map((_, at) => (at === columns.lastIndexOf("total") ? "0" : ""));
  const listed = people.flatMap(({ owner, cells }) => {
    // An owner has a row for each of its end users.
    const found = rows.filter(([own]) => own === owner).map((row) => row.slice(1));
    return (found.length > 0 ? found : [nothing]).map((scores) => [owner, ...cells, ...scores]);
  });
  const others = rows
    .filter(([own]) => !people.some(({ owner }) => owner === own))
    .map(([owner = "", ...scores]) => [owner, ...head.map(() => ""), ...scores]);
  const all = [[first, ...head, ...columns], ...listed, ...others];
  return `\ufeff${Papa.unparse(all, { escapeFormulae: true, newline: "\n" })}\n`;
}
