/** Presentation of a judged job. */
import type { CaseResult, Job, SubmissionRecord } from "quorun";

import { element } from "./dom.js";

/** Turns `wrong_answer` into "Wrong answer". */
export function label(word: string): string {
  return word[0].toUpperCase() + word.slice(1).replaceAll("_", " ");
}

export function summarize(job: Job | SubmissionRecord): string {
  const verdict = verdictOf(job);
  return job.tests_total && job.verdict && job.verdict !== "internal_error"
    ? `${verdict}: ${job.tests_passed ?? 0} of ${job.tests_total} passed`
    : verdict;
}

/** Names the verdict of a job or a case. The reference solution can reject a custom case. */
function verdictOf({ verdict, cause }: Job | SubmissionRecord | CaseResult): string {
  return label(cause?.reason === "invalid_input" ? cause.reason : (verdict ?? "pending"));
}

function renderCompileError({ compile, message }: Job | SubmissionRecord): HTMLElement {
  const output = compile && compile.stdout + compile.stderr;
  return element("pre", output || (message ?? ""));
}

export function renderResult(job: Job): HTMLElement[] {
  if (job.verdict === "compile_error") {
    return [element("h2", label(job.verdict)), renderCompileError(job)];
  }

  const parts: HTMLElement[] = [
    element("h2", job.samples_only && job.tests.some(isUnchecked) ? "Finished" : summarize(job)),
  ];
  if (job.verdict === "accepted" && job.runtime_ms !== undefined) {
    parts.push(element("p", `Runtime: ${job.runtime_ms} ms (CPU time of all tests)`));
  }
  parts.push(...(job.notices ?? []).map(({ text }) => element("p", `Note: ${text}`)));
  // Run shows all its cases, and Submit only those that have failed.
  for (const [index, test] of job.tests.entries()) {
    if (test.verdict && (job.samples_only || test.verdict !== "accepted")) {
      parts.push(renderCase(test, index));
    }
  }
  return parts;
}

/** Shows the program of an earlier submission, and why it has failed. */
export function renderSubmission(record: SubmissionRecord): HTMLElement[] {
  const source = record.source ?? record.source_files?.map(({ content }) => content).join("\n");
  const parts: HTMLElement[] = [element("pre", source ?? "The program is no longer kept.")];
  if (record.compile) {
    parts.push(renderCompileError(record));
  }
  if (record.failed_test) {
    parts.push(renderCase(record.failed_test, record.failed_test_index ?? 0));
  }
  return parts;
}

/** Without a reference solution, a custom case has no expected value, and any result is accepted. */
function isUnchecked(test: CaseResult): boolean {
  return test.verdict === "accepted" && !test.hidden && typeof test.expected !== "string";
}

function renderCase(test: CaseResult, index: number): HTMLElement {
  const verdict = isUnchecked(test) ? "Not checked" : verdictOf(test);
  const lines = [
    `${test.hidden ? "Hidden test" : "Test"} ${index + 1}: ${verdict}`,
    ...(test.arguments ?? []).map(({ name, value }) => `${name} = ${value}`),
    test.stdin && `Input:    ${test.stdin.trimEnd()}`,
    test.returned && `Returned: ${test.returned}`,
    test.expected && `Expected: ${test.expected.trimEnd()}`,
    test.stdout && `Printed:  ${test.stdout.trimEnd()}`,
    test.message,
    test.stderr,
  ];
  return element("pre", lines.filter(Boolean).join("\n"));
}
