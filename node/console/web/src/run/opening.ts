/**
 * Opens a job in the editor.
 *
 * The controls take what they can show. The difference between the request that they make and the
 * job's becomes the program's further fields. So nothing is lost, not even a field that the console
 * does not know.
 */
import type { Submission } from "../api/client";
import { limitFields } from "../api/errors";
import { languages } from "../api/languages";
import { patchBetween, patched, type JsonObject } from "../json";
import { filesOf, programFiles } from "./files";
import { complete, showForeign, type Mode, type Program } from "./program";
import { submission } from "./request";
import { quoted } from "./words";

/** Removes the fields that the editor holds whole. As further fields, they would undo each edit. */
const HELD = {
  files: null,
  entrypoint: null,
  tests: null,
  unit_tests: { files: null, hidden_files: null },
};

export function open(submitted: Submission): void {
  const job = withoutDefaults(submitted);
  const program = programOf(job);

  const made = submission(program, job.terminal ?? { rows: 24, columns: 80 });
  const further = patchBetween(patched(made, HELD), patched(job, HELD));
  const hasFurther = Object.keys(further).length > 0;
  showForeign({ ...program, further: hasFurther ? JSON.stringify(further, null, 2) : "" });
}

/** Leaves out what the node fills in by itself, so that another language gets its own limits. */
function withoutDefaults(job: Submission): Submission {
  const language = languages.value?.find(({ name }) => name === job.language);
  // Other jobs have other defaults.
  const isPlain = !job.problem && !job.unit_tests && !job.interactive;
  const usual: JsonObject = (isPlain && language?.limits) || {};
  const same = Object.entries(job.limits ?? {}).filter(([name, limit]) => usual[name] === limit);

  return patched(job, {
    limits: Object.fromEntries(same.map(([name]) => [name, null])),
    ...(job.priority === "normal" && { priority: null }),
    ...(!job.stop_on_failure && { stop_on_failure: null }),
    ...(job.stdin === "" && { stdin: null }),
  });
}

function modeOf(job: Submission): Mode {
  if (job.unit_tests) {
    return "unit";
  }
  if (job.tests || job.problem) {
    return "tests";
  }
  return job.interactive ? "terminal" : "input";
}

function programOf(job: Submission): Program {
  const unit = job.unit_tests;
  const files = [
    ...programFiles(job),
    ...filesOf(unit?.files).map((file) => ({ ...file, role: "tests" })),
    ...filesOf(unit?.hidden_files).map((file) => ({ ...file, role: "hidden" })),
  ];

  const words = (all: string[] = []): string => all.map(quoted).join(" ");
  const pairs = (all: object = {}): string =>
    words(Object.entries(all).map((pair) => pair.join("=")));
  const limits = limitFields.map(([option, field, factor]) => {
    const limit = job.limits?.[field];
    return [option, limit ? String(limit / factor) : ""] as const;
  });

  return complete({
    language: job.language,
    // As in the job, a file replaces an earlier one of the same name.
    files: [...new Map(files.map((file) => [file.name, file])).values()],
    mode: modeOf(job),
    problem: job.problem,
    stdin: job.stdin,
    stdinFile: job.stdin_sha256,
    tests: job.tests,
    checker: job.checker,
    subtests: unit?.subtests,
    options: {
      ...Object.fromEntries(limits),
      args: words(job.args),
      compileArgs: words(job.compile_args),
      outputs: words(job.outputs),
      env: pairs(job.env),
      environment: job.environment,
      framework: unit?.framework,
      weights: pairs(unit?.weights),
    },
  });
}
