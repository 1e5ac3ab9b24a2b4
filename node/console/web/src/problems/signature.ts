/** The parts of a signature that name the values of a case. */
import type { Submission } from "../api/client";
import { itemsOf } from "../json";
import { texts } from "../texts";

/** A parameter, or a table of an SQL problem, or one of its columns. */
export interface Parameter {
  name: string;
  type?: string;
  columns?: Parameter[];
}

/** How the cases of a problem or a job call the program. */
export interface Calls {
  /** One for each argument. Without a signature, they are unknown. */
  parameters?: Parameter[];
  /** Columns of the result, if that is a table. */
  columns?: Parameter[] | undefined;
  /** True if a case is a sequence of calls on one object. */
  isClass?: boolean;
}

type Judging = Pick<Submission, "signature" | "function" | "result_argument">;

/** Returns undefined unless the cases are function tests. */
export function callsOf(judging: Judging | null | undefined): Calls | undefined {
  if (!judging?.signature) {
    return judging?.function ? {} : undefined;
  }

  const { parameters, methods, round_trip, tables, columns } = judging.signature;
  if (tables) {
    const changed = tables[judging.result_argument ?? 0];
    return { parameters: tables, columns: columns ?? changed?.columns };
  }
  if (methods && !round_trip) {
    return { parameters: [{ name: "calls" }, { name: "arguments" }], isClass: true };
  }
  return { parameters: parameters ?? methods?.[0]?.parameters ?? [] };
}

/** Returns the fields in which a case is written. */
export function fieldsOf(calls: Calls | undefined): Parameter[] {
  return calls?.parameters ?? [{ name: calls ? texts.results.arguments : texts.results.input }];
}

/** Splits the input of a case into the texts of its fields. */
export function splitInput(calls: Calls | undefined, input: string): string[] {
  return calls?.parameters ? (itemsOf(input) ?? []) : [input];
}

/** Joins the texts of the fields to the input of a case. */
export function joinInput(calls: Calls | undefined, values: string[]): string {
  return calls?.parameters ? `[${values.join(",")}]` : values.join("");
}
