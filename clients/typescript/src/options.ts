/** Fields of requests. They have the names of the HTTP API, which `/docs` on each node explains. */
import type { Job, LogEntry, Verdict } from "./results.js";

export interface Abortable {
  /** Ends the wait. Jobs that the cluster has accepted go on. */
  signal?: AbortSignal;
}

export type Priority = "high" | "normal" | "low";

export interface Limits {
  cpu_ms?: number;
  wall_ms?: number;
  memory_kb?: number;
  processes?: number;
  output_kb?: number;
  open_files?: number;
  file_kb?: number;
  stack_kb?: number;
  disk_mb?: number;
  cpus?: number;
}

/** A file with its content, or with the hash that `upload` has returned. */
export interface SourceFile {
  name: string;
  content?: string;
  content_base64?: string;
  sha256?: string;
  executable?: boolean;
}

interface Input {
  stdin?: string;
  stdin_base64?: string;
  stdin_sha256?: string;
  args?: string[];
  files?: SourceFile[];
}

/** A test case: `stdin` and `expected`, `arguments` and `returns`, or an `assertion`. */
export interface Case extends Input {
  name?: string;
  expected?: string;
  expected_base64?: string;
  expected_sha256?: string;
  /** Pass integers from 2⁵³ on as `bigint`s, also in `returns`. */
  arguments?: unknown[];
  returns?: unknown;
  assertion?: string;
  weight?: number;
  hidden?: boolean;
  /** Runs this assertion in the program's process. */
  shared?: boolean;
  group?: string;
  limits?: Pick<Limits, "cpu_ms" | "wall_ms">;
  checker_args?: string[];
  input_file?: string;
  output_file?: string;
}

/** Input with which a learner tries a program. */
export type CustomCase = Pick<Case, "arguments" | "returns" | "stdin" | "expected">;

export interface Column {
  name: string;
  type: string;
}

export interface Parameter extends Column {
  node_of?: string;
  tail_of?: string;
  passed?: boolean;
}

export interface Method {
  name: string;
  parameters?: Parameter[];
  returns?: string;
}

export interface Table {
  name: string;
  columns: Column[];
}

/** A function, a class with `methods`, or an SQL problem with `tables`. */
export interface Signature extends Partial<Method> {
  returns_node_of?: string;
  returns_copy_of?: string;
  returns_length?: boolean;
  class?: string;
  /** Every object inherits a `constructor`, so the type must admit that one too. */
  constructor?: Parameter[] | (typeof Object.prototype)["constructor"];
  methods?: Method[];
  round_trip?: boolean;
  tables?: Table[];
  columns?: Column[];
}

export interface StarterOptions {
  result_argument?: number;
}

interface Interaction {
  interactive?: boolean;
  terminal?: { rows: number; columns: number };
}

interface Judging extends StarterOptions {
  tests?: Case[];
  function?: string;
  signature?: Signature;
  setup?: string;
  tolerance?: number;
  any_order?: boolean;
  any_order_depths?: number[];
  share_process?: boolean;
  reuse_runtime?: boolean;
  plain_assertions?: boolean;
  /** `false` runs the tests in the program's process, and `true` refuses tests that need that. */
  isolate_tests?: boolean;
  unit_tests?: Record<string, unknown>;
  stop_on_failure?: boolean;
  /** Permits hidden or stored cases without an expected value, which pass with any output. */
  accept_any_output?: boolean;
  checker?:
    | "lines"
    | "exact"
    | "tokens"
    | "floats"
    | "contains"
    | "substring"
    | "regex"
    | Record<string, unknown>;
  interactor?: Record<string, unknown>;
  groups?: Record<string, unknown>[];
  passes?: number;
  parallel?: number;
  limits?: Limits;
  requires?: string[];
  environment?: string;
}

export interface JobOptions extends Input, Judging, Interaction {
  idempotency_key?: string;
  entrypoint?: string;
  problem?: string;
  samples_only?: boolean;
  custom_tests?: CustomCase[];
  outputs?: string[];
  compile_args?: string[];
  commands?: { compile?: string[]; run: string[] };
  env?: Record<string, string>;
  network?: string[];
  labels?: string[];
  end_user?: string;
  isolation_key?: string;
  retention_s?: number;
  priority?: Priority;
  callback?: { url: string; headers?: Record<string, string>; secret?: string };
  fresh_interpreter?: boolean;
}

/** The arguments of `run`, for one job of a batch. */
export interface Submission extends JobOptions {
  language: string;
  source?: string;
}

export interface ProblemOptions extends Judging {
  title?: string;
  labels?: string[];
  statement?: string;
  statement_format?: string;
  pictures?: SourceFile[];
  starter?: SourceFile[];
  shared_with?: string[];
  grader?: Record<string, unknown>;
  /** Stops at the first failed case, and shows it to the submitter even if it is hidden. */
  feedback?: "first_failure";
  time_factors?: Record<string, number>;
  /** One list for all `languages`, or lists by language. */
  compile_args?: string[] | Record<string, string[]>;
  solution?: Record<string, unknown>;
  keep_solution?: boolean;
  /** With `false`, the records of submissions hold no program. */
  keep_programs?: boolean;
  fill_expected?: boolean;
  /** Permits a `starter` that passes all tests unchanged, as for a refactoring. */
  starter_may_pass?: boolean;
  source_kb?: number;
  languages?: string[];
  included?: Record<string, unknown>;
  answers?: boolean;
}

interface SessionOrRun {
  language?: string;
  files?: SourceFile[];
  limits?: Limits;
  env?: Record<string, string>;
  user?: string;
  cwd?: string;
}

export interface SessionChange {
  ttl_s?: number;
  idle_s?: number;
  sudo?: boolean;
  start?: string[];
  ready?: string;
  ready_timeout_s?: number;
  network?: string[];
  /** IDs of other sessions, by the host names that lead to them. */
  links?: Record<string, string>;
}

export interface SessionOptions extends SessionOrRun, SessionChange {
  image?: string;
  environment?: string;
  entrypoint?: boolean;
  permissions?: "image";
  end_user?: string;
  labels?: string[];
}

/** A step with one of `run`, `copy`, `env` and `workdir`, or with `user` alone. */
export interface BuildStep {
  run?: string;
  copy?: string;
  to?: string;
  mode?: string;
  env?: Record<string, string>;
  workdir?: string;
  user?: string;
}

export interface EnvironmentOptions extends Abortable {
  /** Directory with the files to copy, and by default with the Dockerfile. It needs a file system. */
  folder?: string;
  /** Text of a Dockerfile. */
  dockerfile?: string;
  /** Its file instead, relative to the directory. */
  dockerfile_path?: string;
  args?: Record<string, string>;
  target?: string;
  image?: string;
  environment?: string;
  session?: string;
  run?: number;
  steps?: BuildStep[];
  files?: SourceFile[];
  context?: string;
  cache?: boolean;
  network?: string[];
  limits?: Limits;
  start?: string[];
  ready?: string;
  ready_timeout_s?: number;
  /** Gets each new entry of the log, and may be asynchronous. */
  onLog?: (entry: LogEntry) => unknown;
}

export interface RunOptions extends SessionOrRun, Interaction, Abortable {
  context?: string;
  stdin?: string;
  repeat?: boolean;
  background?: boolean;
  on_output_limit?: "kill" | "truncate";
}

export interface PathOptions {
  /** User within the session, if it is not the session's own. */
  user?: string;
}

export interface ProblemFilter {
  /** Labels that a problem must all have. */
  label?: string | string[];
  /** Words that its title or name must all contain. */
  search?: string;
}

export interface ProblemQuery {
  /** With `content`, the response has the statement and the cases that the token may see. */
  include?: "content" | "export";
  owner?: string;
}

export interface ResultFilter {
  problem?: string | string[];
  end_user?: string;
  submitted_after?: string;
  submitted_before?: string;
}

export interface JobFilter extends ResultFilter {
  state?: Job["state"] | Job["state"][];
  verdict?: Verdict | Verdict[];
  language?: string | string[];
  owner?: string | string[];
  label?: string | string[];
  node?: number | number[];
  priority?: Priority | Priority[];
  order?: "newest" | "oldest";
  include?: ("source" | "tests" | "output" | "submission")[];
  /** Number of jobs after which the list ends. */
  limit?: number;
}

export interface SubmissionFilter extends Omit<
  JobFilter,
  "state" | "node" | "priority" | "include"
> {
  /** Selects by whether what judges the problem has changed since the result. */
  outdated?: boolean;
}

/** A JSON merge patch: null removes a field, objects are merged, and lists are replaced. */
type Patch<T> = T extends unknown[]
  ? T
  : T extends object
    ? { [Field in keyof T]?: Patch<T[Field]> | null }
    : T;

export type ProblemChanges = Patch<ProblemOptions>;

/** A call that does not meet these fails with the status 412. */
export interface Precondition {
  /** The `etag` that the problem must have. */
  ifMatch?: string;
  /** The problem must not exist. */
  ifNoneMatch?: "*";
}

/** Selects a page of the results. Without both, one response has all rows. */
export interface ResultPage {
  limit?: number;
  cursor?: string;
}

export interface SessionFilter {
  end_user?: string;
}

export interface FileFilter {
  created_after?: string;
  created_before?: string;
  min_size?: number;
}

export interface UsageFilter {
  /** First and last day in UTC, as YYYY-MM-DD. */
  from?: string;
  to?: string;
  owner?: string;
  end_user?: string;
  group_by?: ("owner" | "end_user" | "day")[];
}

export type Role = "read" | "submit" | "admin";
export type Scope = "jobs" | "sessions" | "problems" | "files" | "environments";

export interface RateLimits {
  max_jobs?: number;
  requests_per_s?: number;
  burst?: number;
}

export interface TokenOptions extends RateLimits {
  /** The token's owner. */
  name: string;
  role: Role;
  scopes?: Scope[];
  expires_in_s?: number;
  description?: string;
  queue_percent?: number;
  max_priority?: Priority;
  inherits?: boolean;
  root?: boolean;
  requires?: string[];
  end_user_limits?: RateLimits;
}

export interface TokenFilter {
  name?: string;
}

export interface RotationOptions {
  /** Time for which the old token stays valid. */
  grace_s?: number;
  expires_in_s?: number;
}

export interface TemporaryTokenOptions extends RateLimits {
  end_user: string;
  expires_in_s?: number;
  scopes?: Scope[];
  problems?: string[];
  /** Labels that a problem must all have, such as `published`. */
  problem_labels?: string[];
  languages?: string[];
  environments?: string[];
  /** Highest limits that its jobs and sessions can request. */
  limits?: Limits;
}

export interface ScoreOptions {
  /** Meaning of the answers; `solution` by default. */
  kind?: "solution" | "completion" | "reference" | "check";
  /** Language of a row that names none; `python` by default. */
  language?: string;
  /** Takes the program from an answer's Markdown; true by default. */
  markdown?: boolean;
  /** Gives 1 if all tests pass, and otherwise 0. */
  binary?: boolean;
  /** Compares as the benchmark's own grader does. Some wrong answers then pass. */
  lenient?: boolean;
  /** Scores the answers even if the row seems `unpassable`. */
  trust_tests?: boolean;
  /** An earlier answer has passed this row, so every failure counts. */
  passed_before?: boolean;
  /** Fields for each job. */
  job?: Omit<JobOptions, "idempotency_key">;
}
