/** Fields of requests. They have the names of the HTTP API, which `/docs` on each node explains. */
import type { LogEntry } from "./results.js";

export interface Abortable {
  /** Ends the wait. Jobs that the cluster has accepted go on. */
  signal?: AbortSignal;
}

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
  arguments?: unknown[];
  returns?: unknown;
  assertion?: string;
  weight?: number;
  hidden?: boolean;
  group?: string;
  limits?: Pick<Limits, "cpu_ms" | "wall_ms">;
  checker_args?: string[];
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
  unit_tests?: Record<string, unknown>;
  stop_on_failure?: boolean;
  checker?:
    "lines" | "exact" | "tokens" | "floats" | "contains" | "regex" | Record<string, unknown>;
  interactor?: Record<string, unknown>;
  groups?: Record<string, unknown>[];
  passes?: number;
  parallel?: number;
  limits?: Limits;
  requires?: string[];
}

export interface JobOptions extends Input, Judging, Interaction {
  idempotency_key?: string;
  entrypoint?: string;
  problem?: string;
  test_set?: string;
  samples_only?: boolean;
  custom_tests?: CustomCase[];
  outputs?: string[];
  compile_args?: string[];
  commands?: { compile?: string[]; run: string[] };
  env?: Record<string, string>;
  network?: string[];
  labels?: string[];
  isolation_key?: string;
  retention_s?: number;
  priority?: "high" | "normal" | "low";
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
  statement?: string;
  statement_format?: string;
  pictures?: SourceFile[];
  starter?: SourceFile[];
  shared_with?: string[];
  grader?: Record<string, unknown>;
  time_factors?: Record<string, number>;
  compile_args?: string[];
  solution?: Record<string, unknown>;
  keep_solution?: boolean;
  fill_expected?: boolean;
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
  network?: string[];
}

export interface SessionOptions extends SessionOrRun, SessionChange {
  image?: string;
  environment?: string;
  start?: string[];
  entrypoint?: boolean;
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
  /** Folder with the files to copy, and by default with the Dockerfile. It needs a file system. */
  folder?: string;
  /** Text of a Dockerfile. */
  dockerfile?: string;
  /** Its file instead, relative to the folder. */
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
  /** Gets each new entry of the log, and may be asynchronous. */
  onLog?: (entry: LogEntry) => unknown;
}

export interface RunOptions extends SessionOrRun, Interaction, Abortable {
  context?: string;
  stdin?: string;
  repeat?: boolean;
  background?: boolean;
}

export interface PathOptions {
  /** User within the session, if it is not the session's own. */
  user?: string;
}
