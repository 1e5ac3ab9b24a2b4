/** Presentation of a judged job. */
import type { CaseResult, Job, ListedJob } from "quorun";

import { element } from "./dom.js";

/** Turns `wrong_answer` into "Wrong answer". */
export function label(word: string): string {
  return word[0].toUpperCase() + word.slice(1).replaceAll("_", " ");
}

export function summarize(job: ListedJob): string {
  const verdict = label(job.verdict ?? job.state);
  return job.tests_total
    ? `${verdict}: ${job.tests_passed ?? 0} of ${job.tests_total} passed`
    : verdict;
}

export function renderResult(job: Job): HTMLElement[] {
  if (job.verdict === "compile_error") {
    const output = job.compile && job.compile.stdout + job.compile.stderr;
    return [element("h2", label(job.verdict)), element("pre", output || (job.message ?? ""))];
  }

  const heading = job.tests.some(isUnchecked) ? "Finished" : summarize(job);
  return [element("h2", heading), ...job.tests.map(renderCase)];
}

/** Without a reference solution, a custom case has no expected value, and any result is accepted. */
function isUnchecked(test: CaseResult): boolean {
  return test.verdict === "accepted" && !test.hidden && !test.expected;
}

function renderCase(test: CaseResult, index: number): HTMLElement {
  const verdict = isUnchecked(test) ? "Not checked" : label(test.verdict ?? "not_run");
  const lines = [
    `${test.hidden ? "Hidden test" : "Test"} ${index + 1}: ${verdict}`,
    ...(test.arguments ?? []).map(({ name, value }) => `${name} = ${value}`),
    test.returned && `Returned: ${test.returned}`,
    test.expected && `Expected: ${test.expected}`,
    test.stdout && `Printed:  ${test.stdout.trimEnd()}`,
    test.message,
    test.stderr,
  ];
  return element("pre", lines.filter(Boolean).join("\n"));
}
