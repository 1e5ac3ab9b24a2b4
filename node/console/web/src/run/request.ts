/** Turns the program in the editor into requests. */
import type { Size } from "../api/attach";
import type { ProblemContent, Submission } from "../api/client";
import { limitFields, UserError } from "../api/errors";
import { isEndUser } from "../api/session";
import { patched, type JsonObject } from "../json";
import { texts } from "../texts";
import { withRole } from "./files";
import { furtherOf, type Options, type Program } from "./program";
import { splitPairs, splitWords } from "./words";

function limitsOf(options: Options): Record<string, number | null> {
  // Without a number, the limit is that of the language.
  return Object.fromEntries(
    limitFields.map(([option, field, factor]) => {
      const text = options[option];
      return [field, text ? Math.round(Number(text) * factor) : null];
    }),
  );
}

/** Returns the options that jobs and problems have in common. */
function sandboxOf(options: Options) {
  const environment = options.environment.trim();
  return { limits: limitsOf(options), ...(environment && { environment }) };
}

function unitTests({ files, options, subtests }: Program): NonNullable<Submission["unit_tests"]> {
  if (!files.some(({ role }) => role)) {
    throw new UserError(texts.run.unit.missing);
  }
  const weights = splitPairs(options.weights, /^(.+)=(\d+)$/, texts.run.options.badWeight);
  return {
    files: withRole(files, "tests"),
    hidden_files: withRole(files, "hidden"),
    framework: options.framework.trim() || null,
    ...(subtests && { subtests }),
    weights: Object.fromEntries(weights.map(([name, weight]) => [name, Number(weight)])),
  };
}

function furtherFields(source: Program): JsonObject {
  const fields = furtherOf(source);
  if (!fields) {
    throw new UserError(texts.run.further.invalid);
  }
  // The author of a link would get the results, with the user's hidden tests.
  if ("callback" in fields) {
    throw new UserError(texts.run.further.callback);
  }
  return fields;
}

/** The fields that a problem has in common with a job. The type asks for each of them. */
const problemFields: Record<keyof ProblemContent & keyof Submission, boolean> = {
  tests: true,
  stop_on_failure: true,
  accept_any_output: true,
  checker: true,
  interactor: true,
  groups: true,
  passes: true,
  parallel: true,
  function: true,
  signature: true,
  result_argument: true,
  tolerance: true,
  any_order: true,
  any_order_depths: true,
  setup: true,
  share_process: true,
  reuse_runtime: true,
  plain_assertions: true,
  isolate_tests: true,
  unit_tests: true,
  limits: true,
  requires: true,
  environment: true,
  // Those of a job must not publish a problem.
  labels: false,
  // They belong to one language.
  compile_args: false,
};

/** Returns the tests and limits of a program as a problem. */
export function problemContent(source: Program): ProblemContent {
  const { language, mode, tests, checker, options } = source;
  const sandbox = sandboxOf(options);
  const content =
    mode === "unit"
      ? { ...sandbox, unit_tests: unitTests(source), languages: [language] }
      : { ...sandbox, tests, checker };

  const further = Object.entries(furtherFields(source));
  const common = further.filter(([name]) => problemFields[name as keyof typeof problemFields]);
  return patched(content, Object.fromEntries(common));
}

/** Returns whether options apply. The owner of a shared problem sets them for all. */
export function hasOptions({ mode, problem }: Program): boolean {
  const isShared = isEndUser.value ? problem !== "" : problem.includes("/");
  return mode !== "tests" || !isShared;
}

/** Returns the request that runs a program. `size` is that of the terminal. */
export function submission(source: Program, size: Size): Submission {
  return patched(requestOfControls(source, size), furtherFields(source));
}

function requestOfControls(source: Program, size: Size): Submission {
  const { language, mode, stdin, stdinFile, tests, checker, problem, options } = source;
  const files = withRole(source.files, "");
  if (!hasOptions(source)) {
    return { language, files, problem };
  }
  const compileArgs = splitWords(options.compileArgs);
  const request = {
    language,
    files,
    args: splitWords(options.args),
    env: Object.fromEntries(splitPairs(options.env, /^(.+?)=(.*)$/s, texts.run.options.badEnv)),
    ...sandboxOf(options),
    ...(compileArgs.length > 0 && { compile_args: compileArgs }),
  };
  switch (mode) {
    case "input": {
      const input = stdinFile ? { stdin_sha256: stdinFile } : stdin && { stdin };
      return { ...request, ...input, outputs: splitWords(options.outputs) };
    }
    case "terminal":
      return { ...request, interactive: true, terminal: size };
    case "unit":
      return { ...request, unit_tests: unitTests(source) };
    case "tests":
      return problem ? { ...request, problem } : { ...request, tests, checker };
  }
}
