/** Responses of the cluster. `/docs` on each node explains their fields. */
import type {
  Limits,
  Priority,
  ProblemOptions,
  RateLimits,
  Role,
  Scope,
  Signature,
  SourceFile,
  Submission,
} from "./options.js";

export type Verdict =
  | "accepted"
  | "wrong_answer"
  | "compile_error"
  | "runtime_error"
  | "time_limit"
  | "memory_limit"
  | "output_limit"
  | "cancelled"
  | "internal_error";

export interface Process {
  stdout: string;
  stderr: string;
  /** The exact bytes of output that is not UTF-8. */
  stdout_base64?: string;
  stderr_base64?: string;
  exit_code: number | null;
  signal: number | null;
  cpu_ms: number | null;
  wall_ms: number | null;
  memory_kb: number | null;
}

export interface Compilation extends Process {
  cached: boolean;
  truncated: boolean;
}

interface Judged extends Process {
  verdict: Verdict | null;
  cause?: { party: string; reason: string; signal?: number };
  message: string | null;
  score: number | null;
  points?: number;
  truncated: { stdout: boolean; stderr: boolean };
}

export interface CaseResult extends Partial<Judged> {
  name: string | null;
  /** The function's result as JSON text, which may be cut. */
  returned?: string;
  /** Its arguments, likewise. */
  arguments?: { name: string; value: string }[];
  expected?: string | null;
  expected_base64?: string;
  expected_sha256?: string;
  stdin?: string;
  stdin_base64?: string;
  stdin_sha256?: string;
  hidden: boolean;
  /** True for the failed case that the problem's `feedback` shows, even if it is `hidden`. */
  revealed?: boolean;
  /** Whether an assertion or a unit test has run in another process than the program. */
  isolated?: boolean;
  /** Type of the exception or crash, such as `IndexError`. */
  exception?: string;
  group?: string;
  weight?: number;
  limits?: { cpu_ms: number | null; wall_ms: number | null };
  team_message?: string;
}

export interface OutputFile {
  name: string;
  content?: string;
  content_base64?: string;
  missing: string | null;
  truncated?: boolean;
  /** Hash for `download`, if the file is truncated. */
  sha256?: string;
  size?: number;
  not_stored?: string;
}

export interface GroupResult {
  name: string;
  verdict: Verdict | null;
  points: number;
  max_points: number;
}

/** State of a job's callback. */
export interface Delivery {
  url: string;
  state: "waiting" | "pending" | "delivered" | "failed";
  next_attempt_at: string | null;
  attempts: { at: string | null; status: number | null; error: string | null }[];
}

export interface Connections {
  host: string;
  port: number;
  outcome: "connected" | "refused" | "failed" | "over_limit";
  count: number;
  sent: number;
  received: number;
}

/** A fact about a result that its verdict does not show. Newer nodes can send further kinds. */
export interface Notice {
  kind: string;
  text: string;
  image?: string;
  wanted_image?: string;
  count?: number;
  library?: string;
}

/** Reason why a job waits. Newer nodes can send further kinds. */
export interface Waiting {
  kind: string;
  text: string;
  image?: string;
  node?: number;
}

type Phase = "commit" | "queued" | "attempt" | "compile" | "run" | "overhead" | "total";

export interface Job extends Judged {
  id: string;
  state: "queued" | "running" | "finished";
  node: number | null;
  attempts: number;
  waiting?: Waiting;
  waiting_for?: string;
  notices?: Notice[];
  compile: Compilation | null;
  files: OutputFile[];
  tests: CaseResult[];
  tests_passed: number | null;
  tests_total: number | null;
  /** True if tests, unit tests or a problem have judged the run. */
  checked: boolean;
  /** Framework that has run the unit tests, or `command`. */
  framework?: string;
  /** With `list_tests`: the unit tests that have run. */
  yardstick?: Yardstick;
  max_points?: number;
  groups?: GroupResult[];
  language: string;
  labels: string[];
  owner?: string;
  end_user?: string;
  environment?: string;
  environment_build?: string;
  priority: Priority;
  problem?: string;
  samples_only?: boolean;
  /** CPU time of all test cases together. */
  runtime_ms?: number;
  queue_position?: number;
  wait_estimate_ms?: number | null;
  submitted_at: string;
  started_at: string | null;
  finished_at: string | null;
  timings: Record<`${Phase}_ms`, number | null>;
  callback?: Delivery;
  connections?: Connections[];
  left_out?: boolean;
  rejudge_of?: string;
  replaced_by?: Judgement;
  source?: string;
  source_base64?: string;
  source_files?: SourceFile[];
  entrypoint?: string;
  compile_args?: string[];
  submission?: Submission;
}

export type Judgement = Pick<
  Job,
  "id" | "verdict" | "score" | "points" | "max_points" | "tests_passed" | "tests_total"
>;

type Detail = "stdout" | "stderr" | "truncated" | "compile" | "files" | "tests" | "timings";

/** A job in a list, which has its large parts only with `include`. */
export type ListedJob = Omit<Job, Detail> & Partial<Pick<Job, Detail>>;

/** A run of a session. */
export interface Run extends Job {
  session: string;
  run: number;
  pid?: number;
  /** Values, plots and tables by media type. */
  results: Record<string, unknown>[];
  /** Index of the last expression's value in `results`. */
  value?: number;
  error: { name: string; value: string; traceback: string } | null;
  restored: {
    from_run: number;
    state: string;
    lost: string[];
    changed: string[];
    processes: string[];
    entrypoint_repeated?: boolean;
  } | null;
  /** The sentences in `restored.changed` and `not_saved`, each with a kind for programs. */
  losses?: { kind: string; text: string }[];
  /** Limits that any process of the session has reached since the last run that reported them. */
  limits_reached?: { kind: string; text: string; host?: string }[];
  not_ready?: boolean;
  not_saved?: string;
  notice?: string;
}

export interface SessionFile {
  path: string;
  size: number;
  modified_at: string;
}

export interface PathEntry extends SessionFile {
  type: "file" | "folder" | "link" | "fifo" | "other";
  mode: string;
  owner: string;
  group: string;
  target?: string;
}

export interface ChangedPath extends Pick<PathEntry, "path" | "size" | "type" | "mode"> {
  change: "added" | "removed" | "modified";
}

export interface SessionProcess {
  pid: number;
  run: number | null;
  uid: number;
  command: string;
  cpu_ms: number;
  memory_kb: number;
}

export interface SessionInfo {
  id: string;
  job: string;
  language: string;
  owner: string | null;
  created_at: string;
  end_user?: string;
  state: "live" | "parked";
  node: number | null;
  run: number;
  image: string | null;
  environment: string | null;
  user: string;
  root: boolean;
  sudo: boolean;
  permissions?: "image" | null;
  cpus: number;
  start: string[];
  ready: string | null;
  ready_timeout_s: number;
  network: string[];
  links: Record<string, string>;
  ttl_s: number;
  idle_s: number;
  expires_at: string | null;
}

export interface Problem {
  name: string;
  title: string | null;
  labels?: string[];
  version: number;
  tests: number;
  owner: string | null;
  shared_with?: string[];
  created_at: string;
  changed_at: string;
  /** Tag of this version, for `ifMatch`. */
  etag?: string;
  signature?: Signature;
  result_argument?: number;
  /** Source with which a learner begins, by language. */
  starters?: Record<string, string>;
  /** Jobs that have judged the model solution and an empty submission. */
  trial?: { solution: string | null; empty: string };
  /** After storing: parts that were dropped, fields that have no effect, and what the trial could not show. */
  warnings?: string[];
  /** Paths at which the unit tests expect the files of a submission. */
  layout?: string[];
  /** After storing: the unit tests by which submissions are measured. */
  yardstick?: Yardstick;
  content?: ProblemOptions;
}

export interface Starters {
  /** Source with which a learner begins, by language. */
  starters: Record<string, string>;
  /** Why a language has none. */
  unavailable: Record<string, string>;
}

export interface LogEntry {
  kind: "step" | "cached" | "stdout" | "stderr" | "warning";
  step: number | null;
  text: string;
}

/** The `HEALTHCHECK` of a Dockerfile or its base image. The cluster does not run it. */
export interface Healthcheck {
  test: string[];
  interval_s: number;
  timeout_s: number;
  start_period_s: number;
  start_interval_s: number;
  retries: number;
}

/** An attempt to make a version of an environment. */
export interface Build {
  id: string;
  state: "building" | "ready" | "failed";
  error: string | null;
  changed_at: string;
  /** Job of the step that runs now, for `stream`. */
  job: string | null;
  log: LogEntry[];
  warnings: string[];
  /** Command line of its `ENTRYPOINT` and `CMD`. */
  entrypoint?: string;
  healthcheck?: Healthcheck;
}

export interface Environment {
  name: string;
  /** Ids of builds by tag. */
  tags: Record<string, string>;
  /** Newest first. */
  builds: Omit<Build, "log" | "warnings">[];
}

export interface StateChanged {
  state: Job["state"];
  node: number | null;
  attempt: number;
  waiting?: Waiting;
  waiting_for?: string;
}

/** After `replaced`, the job begins again on another node. Discard its output so far. */
export type JobEvent =
  | ({ type: "state" } & StateChanged)
  | { type: "output"; stream: "stdout" | "stderr"; text: string; base64?: string }
  | ({ type: "test"; index: number } & CaseResult)
  | { type: "replaced" }
  | ({ type: "finished" } & Job);

/** After `reconnected`, no output is missing, but the last input may not have arrived. */
export type AttachmentEvent =
  | Exclude<JobEvent, { type: "output" | "test" }>
  | { type: "output"; stream: "stdout" | "stderr"; text: string; bytes: Uint8Array }
  | { type: "reconnected"; reason: string };

export interface Language {
  name: string;
  title: string;
  aliases: string[];
  extensions: string[];
  example: string;
  installed_version: string | null;
  offered: boolean;
  disabled: boolean;
  ready?: boolean;
  compiled: boolean;
  limits: Required<Omit<Limits, "disk_mb" | "cpus">>;
  compile_limits: { cpu_ms: number; wall_ms: number } | null;
  source: string;
  compile: string[] | null;
  run: string[];
  version_command: string[] | null;
  env: Record<string, string>;
  zygote: Record<string, string>;
  preload: string[];
  network: string[];
  requires: string[];
  image: string;
  image_digest: string | null;
  nodes: {
    node: number;
    state: "present" | "pulling" | "failed" | "unknown";
    features?: Record<string, { state: "present" | "failed" | "unknown"; reason: string | null }>;
    image_id?: string | null;
    reason?: string | null;
    version?: string | null;
  }[];
  origin: "file" | "cluster";
  version: number;
  changed_at: string | null;
}

export interface StoredFile {
  sha256: string;
  size: number;
  owner: string | null;
  created_at: string;
  expires_at: string;
  needed_by: { kind: string; id: string; job?: string }[];
  needed_by_more: boolean;
}

export interface BestSubmission {
  best: Judgement;
  submissions: number;
  submitted_at?: string;
  outdated?: boolean;
}

/** The best submission of each owner and end user to each problem. */
/** The lasting record of a submission to a problem, with the result that counts. */
export interface SubmissionRecord extends Judgement {
  /** The job that has given the result. It differs from `id` after a rejudging, and can be gone. */
  job: string;
  /** `NAME`, or `OWNER/NAME` for another owner's problem. */
  problem: string;
  owner?: string;
  end_user?: string;
  language: string | null;
  labels: string[];
  submitted_at: string;
  cpu_ms: number | null;
  memory_kb: number | null;
  /** True if what judges the problem has changed since this result. */
  outdated: boolean;
  /** CPU time of all test cases. */
  runtime_ms?: number;
  program: "kept" | "not_kept" | "over_quota";
  /** This field and the following ones are not in lists. */
  source?: string;
  source_base64?: string;
  source_files?: SourceFile[];
  entrypoint?: string;
  message?: string;
  cause?: Job["cause"];
  compile?: Compilation;
  groups?: GroupResult[];
  /** The first case that has failed, and its position from 0. */
  failed_test?: CaseResult;
  failed_test_index?: number;
  notices?: Notice[];
}

export interface Results {
  /** Only in a page; null on the last one. */
  next_cursor?: string | null;
  problems: string[];
  owners: { owner: string; end_user?: string; problems: Record<string, BestSubmission> }[];
}

export interface Token {
  id: string;
  name: string;
  role: Role;
  scopes: Scope[];
  description: string | null;
  source: "file" | "cluster";
  created_at: string | null;
  expires_at: string | null;
  expired: boolean;
  replaced_by: string | null;
  requests_per_s: number | null;
  burst: number | null;
  max_jobs: number | null;
  queue_percent: number | null;
  max_priority: Priority;
  inherits: boolean;
  root: boolean;
  requires: string[];
  end_user_limits: { [Name in keyof RateLimits]: number | null };
}

export interface CreatedToken extends Token {
  /** The secret, which cannot be read again. */
  token: string;
}

export interface TemporaryToken {
  token: string;
  end_user: string;
  scopes: Scope[];
  expires_at: string;
}

export interface RemovedEndUser {
  jobs: number;
  grades: number;
  sessions: number;
}

/** Usage of one group. A field that is not in `group_by` is null. */
export interface Usage {
  owner: string | null;
  end_user: string | null;
  day: string | null;
  jobs: number;
  cpu_ms: number;
  session_s: number;
}

/** The unit tests that each run must report, in the form that `unit_tests` takes. */
export interface Yardstick {
  tests: {
    name: string;
    points?: number | null;
    prefix?: string | null;
    skipped?: boolean;
    hidden?: boolean;
    shared?: boolean;
    only_in?: "visible" | "hidden" | null;
  }[];
  solution_files?: string[];
  private_files?: string[];
}

/** The result of an answer to a row of a data set. */
export interface Score {
  /** Share of the tests that it has passed; null if the row or the cluster is at fault. */
  score?: number | null;
  /** Verdict of the first test that has failed, or `no_program`, `too_long` or `bad_row`. */
  reason: string;
  message?: string | null;
  job?: string | null;
  plain_assertions: boolean;
  /** True if the tests ran in another process than the answer. */
  isolated?: boolean | null;
}

export interface BadRow {
  fault: "unreadable" | "refused" | "broken" | "unpassable";
  message: string;
  job?: string | null;
  /** With `refused`: the error that its jobs would get. */
  error?: Record<string, unknown> | null;
}

/** The results of the answers to one row. */
export interface Scores {
  finished: boolean;
  scores: Score[];
  /** True if an answer or a solution has passed. */
  passed: boolean;
  format?: string | null;
  ignored_columns: string[];
  bad_row?: BadRow | null;
  /** With the kind `check`: reason why the row cannot be trusted. */
  doubt?: string | null;
}
