/** The list of a class, as `quorun token import` prints it. It stays in the browser. */
import Papa from "papaparse";

export interface ClassList {
  head: string[];
  people: { owner: string; cells: string[] }[];
}

/** Encodings by the two bytes of their marks. */
const MARKS: Record<string, string> = { "255,254": "utf-16le", "254,255": "utf-16be" };

const rowsOf = (text: string): string[][] =>
  Papa.parse<string[]>(text, { skipEmptyLines: "greedy" }).data;

/** Decodes a file by its byte-order mark, and else as UTF-8. Returns "" for another encoding. */
async function textOf(file: Blob): Promise<string> {
  const bytes = new Uint8Array(await file.arrayBuffer());
  const encoding = MARKS[`${bytes[0]},${bytes[1]}`] ?? "utf-8";
  try {
    return new TextDecoder(encoding, { fatal: true }).decode(bytes);
  } catch {
    return "";
  }
}

/** Reads a list without its tokens. Returns nothing if it is no text or has no column of owners. */
export async function readList(file: Blob): Promise<ClassList | undefined> {
  const [head = [], ...rows] = rowsOf(await textOf(file));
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
