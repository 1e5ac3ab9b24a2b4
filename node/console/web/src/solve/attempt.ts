/** The jobs that Run and Submit start. */
import type { StoredProblem, Submission } from "../api/client";
import { ApiError, messageOf } from "../api/errors";
import { parseJson } from "../json";
import { callsOf, fieldsOf, joinInput, type Calls } from "../problems/signature";
import { Execution } from "../run/execution";
import type { SourceFile } from "../run/files";
import { texts } from "../texts";

export interface Part {
  kind: "submission" | "examples" | "own";
  execution: Execution;
}

export interface Attempt {
  /** The files as they were sent. */
  files: SourceFile[];
  parts: Part[];
}

export function examplesOf({ content }: StoredProblem) {
  return content?.tests?.filter(({ hidden }) => !hidden) ?? [];
}

export function startSubmission(request: Submission): Part[] {
  return [{ kind: "submission", execution: Execution.start(request) }];
}

/** Runs the user's cases and the examples. Only a job of their own gives those all their settings. */
export function startRun(request: Submission, problem: StoredProblem, cases: string[][]): Part[] {
  const parts: Part[] = [];
  if (cases.length > 0) {
    parts.push({ kind: "own", execution: runCases(request, callsOf(problem.content), cases) });
  }

  const hasUnitTests = problem.tests === 0;
  if (hasUnitTests || examplesOf(problem).length > 0) {
    const execution = Execution.start({ ...request, samples_only: true });
    parts.push({ kind: "examples", execution });
  } else if (cases.length === 0) {
    parts.push({ kind: "examples", execution: Execution.refuse(texts.solve.noExamples) });
  }
  return parts;
}

function runCases(request: Submission, calls: Calls | undefined, cases: string[][]): Execution {
  const fields = fieldsOf(calls);
  const label = (place: number, field: number): string =>
    `${texts.solve.ownCase(place + 1)}: ${fields[field]?.name ?? texts.results.arguments}`;

  const tests = [];
  for (const [place, written] of cases.entries()) {
    // The problem can have other parameters by now.
    const values = fields.map((_, field) => written[field] ?? "");
    const broken = values.findIndex((value) => parseJson(value) === undefined);
    if (calls && broken >= 0) {
      return Execution.refuse(`${label(place, broken)} ${texts.solve.notJson}`);
    }
    // As text, an integer keeps all its digits.
    tests.push({ stdin: joinInput(calls, values) });
  }

  const path = /^custom_tests\[(\d+)\]\.(?:arguments|stdin)(?:\[(\d+)\])?/;
  return Execution.start({ ...request, custom_tests: tests }, (error) => {
    const detail = (error instanceof ApiError && error.problem?.detail) || "";
    const [found, place, field] = path.exec(detail) ?? [];
    return found
      ? label(Number(place), Number(field)) + detail.slice(found.length)
      : messageOf(error);
  });
}
