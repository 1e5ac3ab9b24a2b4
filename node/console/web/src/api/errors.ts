/** Errors in the words of the page. */
import { sentence } from "../format";
import { texts } from "../texts";
import type { Problem } from "./client";

/** An error whose message is written for the user. */
export class UserError extends Error {}

/** An error that the API has explained. */
export class ApiError extends UserError {
  readonly problem: Problem | undefined;
  readonly status: number;

  constructor(problem: Problem | undefined, status: number) {
    super(problem ? explain(problem) : texts.errors.status(status));
    this.problem = problem;
    this.status = status;
  }
}

/** Returns the message of an error for the user. */
export function messageOf(error: unknown): string {
  return error instanceof UserError ? error.message : texts.errors.noAnswer;
}

/** Limits: the name of the option, that of the API, and what a unit of the option is there. */
export const limitFields = [
  ["cpu", "cpu_ms", 1000],
  ["wall", "wall_ms", 1000],
  ["memory", "memory_kb", 1024],
  ["output", "output_kb", 1],
] as const;

const { run, tokens, problems, environments } = texts;
/** The labels of the controls, by the API's names of their fields. */
const labels = new Map<string, string>([
  ["args", run.options.args],
  ["compile_args", run.options.compileArgs],
  ["env", run.options.env],
  ["environment", run.options.environment],
  ["outputs", run.options.outputs],
  ["files", run.files],
  ["stdin", run.input],
  ["stdin_sha256", run.input],
  ["expected", run.test.expected],
  ["arguments", run.call.input],
  ["checker", run.test.checker],
  ["tests", run.tests],
  ["unit_tests", run.unit.title],
  ["hidden_files", problems.tests.hiddenFiles],
  ["weights", run.options.weights],
  ["framework", run.options.framework],
  ["title", run.save.title],
  ["statement", problems.statement],
  ["starter", problems.starter],
  ["shared_with", problems.shared],
  ["labels", texts.jobs.labels],
  ["scopes", tokens.scopes],
  ["description", tokens.description],
  ["expires_in_s", tokens.expires],
  ["max_jobs", tokens.limits.max_jobs],
  ["requests_per_s", tokens.limits.requests_per_s],
  ["burst", tokens.limits.burst],
  ["end_user_limits", texts.jobs.end_user],
  ["target", environments.build.target],
  ["network", environments.build.network],
  ["links", texts.sessions.links.title],
  ...limitFields.map(([option, field]) => [field, run.options[option]] as const),
]);

/** Turns a path such as `tests[2].expected` into "Test 3, Expected output". */
export function labelOf(path: string): string {
  const parts = path.replace(/^limits\./, "").split(".");
  const named = parts.map((part) => {
    const [, name = part, index] = /^(\w+)\[(\d+)\]$/.exec(part) ?? [];
    const label = labels.get(name) ?? name;
    if (index === undefined) {
      return label;
    }
    const place = Number(index) + 1;
    return name.endsWith("tests") ? run.test.name(place) : `${label} ${place}`;
  });
  return named.join(", ");
}

function explain({ detail, field = "", value, limit }: Problem): string {
  const found = limitFields.find(([, name]) => field === `limits.${name}`);
  if (found && limit !== undefined) {
    const bound = Number(value) < limit ? run.options.least : run.options.most;
    return bound(run.options[found[0]], limit / found[2]);
  }

  const path = /^`?([\w.[\]]+)`?/.exec(detail);
  const isNamed = path?.[1] && (path[1] === field || /[._[]/.test(path[1]));
  return sentence(isNamed ? labelOf(path[1] ?? "") + detail.slice(path[0].length) : detail);
}
