/** Errors. A program that fails is a result, and throws none of them. */
import type { Build, Job } from "./results.js";

export class QuorunError extends Error {
  /** Position of the submission, if it is part of a batch. */
  index?: number;
}

/** The cluster has rejected a request. Repeating it will fail again. */
export class RequestError extends QuorunError {
  override name = "RequestError";
  /** Name of the error, such as `unknown-language`. */
  readonly type: string;
  readonly field?: string;

  constructor(
    readonly status: number,
    document: { detail: string; type?: string; field?: string },
  ) {
    super(`HTTP ${status}: ${document.detail}`);
    this.type = document.type?.replace("urn:quorun:error:", "") ?? "";
    this.field = document.field;
  }
}

/** The build of an environment has failed. Its `build` has the log. */
export class BuildError extends QuorunError {
  override name = "BuildError";

  constructor(
    message: string,
    readonly build: Build,
  ) {
    super(message);
  }
}

/** The cluster has given no result. This says nothing about the program. */
export class ClusterError extends QuorunError {
  override name = "ClusterError";
}

/** A job was cancelled, has ended with `internal_error`, or has not finished in time. */
export class JobError extends ClusterError {
  override name = "JobError";

  constructor(
    message: string,
    readonly job: Job,
  ) {
    super(message);
  }
}

/** A webhook's signature is missing, wrong or too old. */
export class WebhookError extends QuorunError {
  override name = "WebhookError";
}
