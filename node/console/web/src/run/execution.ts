/** A run of a program: submits a job and follows it to its end. */
import { batch, signal } from "@preact/signals";

import { api, data, type Job, type JobState, type Submission } from "../api/client";
import { ApiError, messageOf } from "../api/errors";
import { follow, type JobEvent } from "../api/events";
import { readJob } from "../api/jobs";
import { Output, type Stream } from "./output";

/** Time for an interactive program, in milliseconds. */
const TYPING = 600_000;

/** Submits a job and returns its id. A repeated request joins the first one. */
export async function submit(submission: Submission, signal?: AbortSignal): Promise<string> {
  const request = { body: submission, ...(signal && { signal }) };
  const { id } = await data(api.POST("/v1/jobs", request));
  return id;
}

/** Submits an interactive job with time for the user to type, or the most that is allowed. */
async function submitPatiently(submission: Submission, signal: AbortSignal): Promise<string> {
  const within = (wall_ms: number): Promise<string> =>
    submit({ ...submission, limits: { ...submission.limits, wall_ms } }, signal);
  try {
    return await within(TYPING);
  } catch (error) {
    const problem = error instanceof ApiError ? error.problem : undefined;
    if (problem?.field === "limits.wall_ms" && problem.limit) {
      return within(problem.limit);
    }
    throw error;
  }
}

export class Execution {
  readonly output = new Output();
  readonly id = signal<string | undefined>(undefined);
  readonly state = signal<JobState | "sending" | "failed">("sending");
  /** The image for which the job waits. */
  readonly waitingFor = signal<string | undefined>(undefined);
  /** Number of test cases that have ended. */
  readonly tested = signal(0);
  /** The finished job. */
  readonly job = signal<Job | undefined>(undefined);
  /** Why the job could not be run. */
  readonly problem = signal("");
  readonly isInteractive: boolean;

  /** The request, which an end user cannot read back. */
  private sent: Pick<Job, "submission"> = {};
  private explain = messageOf;
  private isCancelled = false;
  private readonly stopping = new AbortController();
  private decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };

  private constructor(isInteractive: boolean) {
    this.isInteractive = isInteractive;
  }

  /** Submits a job. `explain` can put a refusal into the words of the page. */
  static start(submission: Submission, explain = messageOf): Execution {
    const execution = new Execution(submission.interactive ?? false);
    execution.sent = { submission };
    execution.explain = explain;
    const isPatient = submission.interactive && !submission.limits?.wall_ms;
    const send = isPatient ? submitPatiently : submit;
    void execution.run(() => send(submission, execution.stopping.signal));
    return execution;
  }

  /** Continues with a job that was submitted before. */
  static resume(id: string, isInteractive: boolean): Execution {
    const execution = new Execution(isInteractive);
    void execution.run(() => Promise.resolve(id));
    return execution;
  }

  /** Returns an execution that failed before it began. */
  static refuse(problem: string): Execution {
    const execution = new Execution(false);
    execution.problem.value = problem;
    execution.state.value = "failed";
    return execution;
  }

  get isOver(): boolean {
    return this.state.value === "finished" || this.state.value === "failed";
  }

  /** Cancels the job, as soon as it has an id. */
  async cancel(): Promise<void> {
    this.isCancelled = true;
    const id = this.id.value;
    if (id) {
      await data(api.DELETE("/v1/jobs/{id}", { params: { path: { id } } }));
    }
  }

  /** Stops following. The job goes on. */
  leave(): void {
    this.stopping.abort();
  }

  private async run(submitted: () => Promise<string>): Promise<void> {
    try {
      const id = await submitted();
      batch(() => {
        this.id.value = id;
        this.state.value = "queued";
      });
      if (this.isCancelled) {
        await this.cancel();
      }
      for await (const event of follow(id, this.stopping.signal)) {
        this.take(event);
      }
      if (!this.isOver) {
        this.finish(await this.whole(id));
      }
    } catch (error) {
      if (!this.stopping.signal.aborted) {
        batch(() => {
          this.problem.value = this.explain(error);
          this.state.value = "failed";
        });
      }
    }
  }

  private take(event: JobEvent): void {
    switch (event.type) {
      case "state":
        this.waitingFor.value = event.data.waiting_for;
        if (event.data.state !== "finished") {
          this.state.value = event.data.state;
        }
        break;
      case "output":
        this.output.add(event.data.stream, this.text(event.data));
        break;
      case "test":
        this.tested.value = event.data.index + 1;
        break;
      case "replaced":
        this.output.repeat();
        this.decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };
        break;
      case "finished":
        this.finish(event.data);
    }
  }

  private text({
    stream,
    text,
    base64,
  }: {
    stream: Stream;
    text?: string;
    base64?: string;
  }): string {
    if (base64 === undefined) {
      return text ?? "";
    }
    const bytes = Uint8Array.from(atob(base64), (character) => character.charCodeAt(0));
    return this.decoders[stream].decode(bytes, { stream: true });
  }

  private finish(job: Job): void {
    this.output.end();
    if (job.tests.length === 0) {
      this.show(job);
      return;
    }
    // Only the whole test cases have their inputs and expected outputs.
    this.whole(job.id).then(
      (whole) => this.show(whole),
      () => this.show(job),
    );
  }

  private show(job: Job): void {
    batch(() => {
      this.job.value = { ...this.sent, ...job };
      this.state.value = "finished";
    });
  }

  private whole(id: string): Promise<Job> {
    return readJob(id, this.stopping.signal);
  }
}
