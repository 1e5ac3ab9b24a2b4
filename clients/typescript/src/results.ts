/** Answers of the cluster. They also have the fields of the HTTP API that are not declared here. */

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

interface Judged extends Process {
  verdict: Verdict | null;
  cause?: { party: string; reason: string };
  message: string | null;
  score: number | null;
  points?: number;
  truncated: { stdout: boolean; stderr: boolean };
}

export interface CaseResult extends Partial<Judged> {
  name: string | null;
  /** The function's result as JSON text, which may be cut. */
  returned?: string;
}

export interface OutputFile {
  name: string;
  content?: string;
  content_base64?: string;
  missing: string | null;
  truncated?: boolean;
  /** Hash for `download`, if the file is truncated. */
  sha256?: string;
}

export interface Job extends Judged {
  id: string;
  state: "queued" | "running" | "finished";
  node: number | null;
  attempts: number;
  waiting_for?: string;
  compile: Process | null;
  files: OutputFile[];
  tests: CaseResult[];
  tests_passed: number | null;
  tests_total: number | null;
  /** Framework that has run the unit tests, or `command`. */
  framework?: string;
  max_points?: number;
}

/** A run of a session. */
export interface Run extends Job {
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
  } | null;
  not_saved?: string;
  notice?: string;
}

export interface SessionFile {
  path: string;
  size: number;
}

export interface PathEntry extends SessionFile {
  type: "file" | "folder" | "link" | "fifo" | "other";
  mode: string;
  owner: string;
  group: string;
  modified_at: string;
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
  state: "live" | "parked";
  node: number | null;
  run: number;
  image: string | null;
  environment: string | null;
  user: string;
  root: boolean;
  sudo: boolean;
  cpus: number;
  network: string[];
  ttl_s: number;
  idle_s: number;
  expires_at: string | null;
}

export interface Problem {
  name: string;
  title: string | null;
  version: number;
  tests: number;
}

export interface LogEntry {
  kind: "step" | "cached" | "stdout" | "stderr" | "warning";
  step: number | null;
  text: string;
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
}

export interface Environment {
  name: string;
  /** Ids of builds by tag. */
  tags: Record<string, string>;
  /** Newest first. */
  builds: Omit<Build, "log" | "warnings">[];
}

/** After `replaced`, the job begins again on another node. Discard its output so far. */
export type JobEvent =
  | { type: "state"; state: Job["state"]; node: number | null }
  | { type: "output"; stream: "stdout" | "stderr"; text: string; base64?: string }
  | ({ type: "test"; index: number } & CaseResult)
  | { type: "replaced" }
  | ({ type: "finished" } & Job);
