import { fileOf, groups, pack } from "./archives.js";
import { Attachment } from "./attachment.js";
import { buildOf, buildPath, runBuild } from "./builds.js";
import { QuorunError, RequestError } from "./errors.js";
import { parse } from "./json.js";
import { list, listAll } from "./lists.js";
import type {
  Abortable,
  EnvironmentOptions,
  FileFilter,
  JobFilter,
  JobOptions,
  Precondition,
  ProblemChanges,
  ProblemFilter,
  ProblemOptions,
  ProblemQuery,
  ResultFilter,
  ResultPage,
  RotationOptions,
  ScoreOptions,
  SessionFilter,
  SessionOptions,
  Signature,
  StarterOptions,
  Submission,
  SubmissionFilter,
  TemporaryTokenOptions,
  TokenFilter,
  TokenOptions,
  UsageFilter,
} from "./options.js";
import { ProgressBar } from "./progress.js";
import type {
  Build,
  CreatedToken,
  Environment,
  Job,
  JobEvent,
  Language,
  ListedJob,
  Problem,
  RemovedEndUser,
  Results,
  Scores,
  SessionInfo,
  Starters,
  StoredFile,
  SubmissionRecord,
  TemporaryToken,
  Token,
  Usage,
} from "./results.js";
import { requestScores } from "./scores.js";
import { Session } from "./session.js";
import { type ClientOptions, type Content, queryOf, segment, Transport } from "./transport.js";
import { finish, follow } from "./waiting.js";

/** Limits of `POST /v1/files/batch`. */
const BATCH_BYTES = 4 << 20;
const BATCH_FILES = 1000;

export interface BatchOptions extends Abortable {
  /** Number of jobs under way at a time; 64 by default. */
  concurrency?: number;
  /** Shows a progress bar on stderr. */
  progress?: boolean;
}

type Submissions = Iterable<Submission> | AsyncIterable<Submission>;

export class Client {
  /** @internal */
  readonly transport: Transport;

  /** Takes the addresses of the nodes, by default those in QUORUN_URL. */
  constructor(urls?: string | readonly string[], options: ClientOptions = {}) {
    this.transport = new Transport(urls, options);
  }

  /** Makes any JSON call of the API, with failover. The call must be safe to repeat. */
  request<T = unknown>(method: string, path: string, body?: unknown): Promise<T> {
    return this.transport.json(method, path, body);
  }

  /** Runs a program and returns the finished job. With `tests` or a `problem`, judges it. */
  run(language: string, source?: string, options: JobOptions & Abortable = {}): Promise<Job> {
    const submission = { ...options, language, source };
    return finish(this.transport, (query) => this.post(submission, query), options.signal);
  }

  /** Returns a new job as soon as the cluster has accepted it. */
  submit(language: string, source?: string, options: JobOptions & Abortable = {}): Promise<Job> {
    return this.post({ ...options, language, source }, "");
  }

  private post(submission: Submission & Abortable, query: string): Promise<Job> {
    const { idempotency_key: key, signal, ...body } = submission;
    return this.transport.json("POST", `/v1/jobs${query}`, body, { key, signal });
  }

  /** Returns a job as it is now, whatever its verdict. */
  async job(id: string, options: Abortable = {}): Promise<Job> {
    return this.transport.json("GET", `/v1/jobs/${segment(id)}`, undefined, options);
  }

  /** Returns a job when it has finished. */
  wait(id: string, options: Abortable = {}): Promise<Job> {
    return finish(this.transport, () => this.job(id, options), options.signal);
  }

  /** Cancels a job, unless it has finished. */
  async cancel(id: string): Promise<void> {
    try {
      await this.request("DELETE", `/v1/jobs/${segment(id)}`);
    } catch (error) {
      if (!(error instanceof RequestError && error.type === "already-finished")) {
        throw error;
      }
    }
  }

  /** Yields the events of a job while it runs. The last one is the finished job. */
  stream(id: string, { signal }: Abortable = {}): AsyncGenerator<JobEvent> {
    return follow(this.transport, id, signal);
  }

  /** Connects to the input and output of a job that was submitted with `interactive`. */
  attach(id: string, { signal }: Abortable = {}): Promise<Attachment> {
    return Attachment.open(this.transport, id, signal);
  }

  /** Yields jobs, newest first, and fetches further pages as they are needed. */
  jobs({ limit, ...filter }: JobFilter = {}): AsyncGenerator<ListedJob> {
    return list(this.transport, "jobs", filter, limit);
  }

  languages(): Promise<Language[]> {
    return listAll(this.transport, "languages");
  }

  /** Runs `concurrency` jobs at a time, and yields each with its position when it finishes. */
  async *asCompleted(
    submissions: Submissions,
    { concurrency = 64, progress, signal }: BatchOptions = {},
  ): AsyncGenerator<[number, Job]> {
    if (!(concurrency >= 1)) {
      throw new RangeError(`concurrency is ${concurrency}, but must be at least 1`);
    }
    const total = Array.isArray(submissions) ? submissions.length : undefined;
    const bar = progress ? new ProgressBar(total) : undefined;
    const running = new Map<number, { result: Promise<[number, Job]>; wait: AbortController }>();
    const start = (index: number, submission: Submission): void => {
      const wait = new AbortController();
      const options = {
        ...submission,
        signal: signal ? AbortSignal.any([signal, wait.signal]) : wait.signal,
      };
      const result = this.run(submission.language, submission.source, options).then(
        (job): [number, Job] => [index, job],
      );
      // `take` throws the error. Until then, this handler keeps it from ending the process.
      result.catch((error: unknown) => {
        if (error instanceof QuorunError) {
          error.index = index;
        }
      });
      running.set(index, { result, wait });
    };
    const take = async (): Promise<[number, Job]> => {
      const done = await Promise.race([...running.values()].map(({ result }) => result));
      running.delete(done[0]);
      bar?.advance();
      return done;
    };
    try {
      let index = 0;
      for await (const submission of submissions) {
        start(index++, submission);
        if (running.size >= concurrency) {
          yield await take();
        }
      }
      while (running.size > 0) {
        yield await take();
      }
    } finally {
      running.forEach(({ wait }) => wait.abort());
      bar?.close();
    }
  }

  /** Runs `concurrency` jobs at a time, and returns all in the order of the submissions. */
  async runMany(submissions: Submissions, options: BatchOptions = {}): Promise<Job[]> {
    const jobs: Job[] = [];
    for await (const [index, job] of this.asCompleted(submissions, options)) {
      jobs[index] = job;
    }
    return jobs;
  }

  /**
   * Scores up to 1000 answers against one row of a data set, given as a value or as JSON text. A large
   * row is sent once, as a stored file.
   */
  score(
    row: string | object,
    answers: readonly string[] = [],
    options: ScoreOptions & Abortable = {},
  ): Promise<Scores> {
    return requestScores(this.transport, row, answers, options);
  }

  /** Stores a file, and returns the SHA-256 by which jobs name it. */
  async upload(content: Content): Promise<string> {
    const answer = await this.transport.bytes("POST", "/v1/files", { body: content });
    return parse<{ sha256: string }>(new TextDecoder().decode(answer)).sha256;
  }

  /** Stores files with few requests, and returns the SHA-256 of each. */
  async uploadMany(contents: readonly Content[]): Promise<string[]> {
    const files = contents.map((content) => fileOf("file", content));
    const hashes = [];
    for (const group of groups(files, BATCH_BYTES, BATCH_FILES)) {
      const [first, second] = group;
      if (first && !second) {
        hashes.push(await this.upload(first[1]));
        continue;
      }
      const answer = await this.transport.bytes("POST", "/v1/files/batch", { body: pack(group) });
      const stored = parse<{ files: { sha256: string }[] }>(new TextDecoder().decode(answer));
      hashes.push(...stored.files.map((file) => file.sha256));
    }
    return hashes;
  }

  /** Returns the content of a stored file. */
  async download(sha256: string): Promise<Uint8Array> {
    return this.transport.bytes("GET", `/v1/files/${segment(sha256)}`);
  }

  files(filter: FileFilter = {}): Promise<StoredFile[]> {
    return listAll(this.transport, "files", filter);
  }

  async deleteFile(sha256: string): Promise<void> {
    await this.request("DELETE", `/v1/files/${segment(sha256)}`);
  }

  /** Stores test cases, so that jobs only name them with `problem`. An existing problem is replaced whole. */
  async putProblem(
    name: string,
    options: ProblemOptions,
    precondition: Precondition = {},
  ): Promise<Problem> {
    return this.transport.json("PUT", `/v1/problems/${segment(name)}`, options, precondition);
  }

  /** Changes the given fields of a problem, and keeps the rest. */
  async editProblem(
    name: string,
    changes: ProblemChanges,
    precondition: Precondition = {},
  ): Promise<Problem> {
    return this.transport.json("PATCH", `/v1/problems/${segment(name)}`, changes, precondition);
  }

  async problem(name: string, query: ProblemQuery = {}): Promise<Problem> {
    return this.request("GET", `/v1/problems/${segment(name)}?${queryOf(query)}`);
  }

  problems(filter: ProblemFilter = {}): Promise<Problem[]> {
    return listAll(this.transport, "problems", { ...filter, limit: 500 });
  }

  /** Returns the best submission of each owner and end user to each problem. */
  async results(filter: ResultFilter & ResultPage = {}): Promise<Results> {
    return this.request("GET", `/v1/results?${queryOf(filter)}`);
  }

  /** Yields the records of submissions, newest first. They outlive their jobs. */
  submissions({ limit, ...filter }: SubmissionFilter = {}): AsyncGenerator<SubmissionRecord> {
    return list(this.transport, "submissions", filter, limit);
  }

  /** Returns a submission with its program and its first failed case. */
  async submission(id: string): Promise<SubmissionRecord> {
    return this.request("GET", `/v1/submissions/${segment(id)}`);
  }

  /** Removes a submission with its program, its score and its jobs. */
  async deleteSubmission(id: string): Promise<void> {
    await this.request("DELETE", `/v1/submissions/${segment(id)}`);
  }

  /** Removes a problem with all submissions to it. */
  async deleteProblem(name: string, precondition: Precondition = {}): Promise<void> {
    await this.transport.json("DELETE", `/v1/problems/${segment(name)}`, undefined, precondition);
  }

  /** Returns the code with which a learner begins, in each language. */
  starters(signature: Signature, options: StarterOptions = {}): Promise<Starters> {
    return this.request("POST", "/v1/starters", { ...options, signature });
  }

  /** Builds `NAME` or `NAME:TAG`, and returns the build when it is ready. */
  buildEnvironment(name: string, options: EnvironmentOptions): Promise<Build> {
    return runBuild(this.transport, name, options);
  }

  environments(): Promise<Environment[]> {
    return listAll(this.transport, "environments");
  }

  async environment(name: string): Promise<Environment> {
    return this.request("GET", `/v1/environments/${segment(name)}`);
  }

  /** Returns a build with its log as it is now, whatever its state. */
  async environmentBuild(name: string, id: string): Promise<Build> {
    return buildOf(await this.request("GET", buildPath(name, id)));
  }

  /** Removes `NAME` and cancels its builds, or removes only `NAME:TAG`. */
  async deleteEnvironment(name: string): Promise<void> {
    await this.request("DELETE", `/v1/environments/${segment(name)}`);
  }

  /** Creates a session. */
  async session(options: SessionOptions = {}): Promise<Session> {
    const { id } = await this.request<{ id: string }>("POST", "/v1/sessions", options);
    return new Session(this, id);
  }

  sessions(filter: SessionFilter = {}): Promise<SessionInfo[]> {
    return listAll(this.transport, "sessions", filter);
  }

  /** Creates an API token. It takes an admin. */
  createToken(options: TokenOptions): Promise<CreatedToken> {
    return this.request("POST", "/v1/tokens", options);
  }

  tokens(filter: TokenFilter = {}): Promise<Token[]> {
    return listAll(this.transport, "tokens", filter);
  }

  async token(id: string): Promise<Token> {
    return this.request("GET", `/v1/tokens/${segment(id)}`);
  }

  /** Replaces a token by a new one with the same rights. */
  async rotateToken(id: string, options: RotationOptions = {}): Promise<CreatedToken> {
    return this.request("POST", `/v1/tokens/${segment(id)}/rotate`, options);
  }

  /** Ends a token, and the temporary tokens that it has created. */
  async revokeToken(id: string): Promise<void> {
    await this.request("DELETE", `/v1/tokens/${segment(id)}`);
  }

  /** Creates a short-lived token for the browser of one end user. */
  createTemporaryToken(options: TemporaryTokenOptions): Promise<TemporaryToken> {
    return this.request("POST", "/v1/tokens/temporary", options);
  }

  /** Removes the jobs, grades and sessions of an end user. An admin can name its `owner`. */
  async deleteEndUser(name: string, query: { owner?: string } = {}): Promise<RemovedEndUser> {
    return this.request("DELETE", `/v1/end-users/${segment(name)}?${queryOf(query)}`);
  }

  /** Returns jobs, CPU time and session time by owner, end user and day. */
  usage(filter: UsageFilter = {}): Promise<Usage[]> {
    return listAll(this.transport, "usage", filter);
  }
}
