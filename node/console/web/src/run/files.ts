/** Files in an editor. */
import type { Job, Language, Submission, SubmissionRecord } from "../api/client";
import { languages } from "../api/languages";
import { isObject } from "../json";

export interface SourceFile {
  name: string;
  /** The text. A file without one is binary or stored, and cannot be edited. */
  content?: string;
  content_base64?: string;
  sha256?: string;
  /** Set for a file of the unit tests. */
  role?: "" | "tests" | "hidden";
}

const FIELDS = ["name", "content", "content_base64", "sha256", "role"];

/** Returns the files in a list of the API, the browser's storage or a link, which can be damaged. */
export function filesOf(list: unknown): SourceFile[] {
  const files: SourceFile[] = [];
  for (const given of Array.isArray(list) ? list.filter(isObject) : []) {
    const fields = FIELDS.filter((field) => typeof given[field] === "string");
    const file: SourceFile = {
      name: "",
      ...Object.fromEntries(fields.map((field) => [field, given[field]])),
    };
    if (file.name) {
      files.push(file.content_base64 || file.sha256 ? file : { content: "", ...file });
    }
  }
  return files;
}

/** Returns the files of a job's program, beginning with the one that is run. */
export function programFiles({ files, entrypoint }: Submission): SourceFile[] {
  const isRun = ({ name }: SourceFile): number => Number(name === entrypoint);
  return filesOf(files).sort((a, b) => isRun(b) - isRun(a));
}

/** Returns a request for the program of a job with `include=source`, or of a submission. */
export function programOf(submitted: Job | SubmissionRecord): Submission {
  const { problem, source: content, source_base64: binary } = submitted;
  const language = submitted.language ?? "";
  const usualName = languages.value?.find(({ name }) => name === language)?.source;
  const entrypoint = submitted.entrypoint ?? usualName ?? "main";
  const files = filesOf(
    submitted.source_files ?? [{ name: entrypoint, content, content_base64: binary }],
  );
  return { language, files, entrypoint, ...(problem && { problem }) };
}

/** Returns the files with a role as the API takes them. */
export function withRole(files: SourceFile[], wanted: SourceFile["role"]): SourceFile[] {
  return files.flatMap(({ role = "", ...file }) => (role === wanted ? [file] : []));
}

export function exampleOf({ source, example }: Language): SourceFile {
  return { name: source ?? "main", content: example ?? "" };
}

/** Returns the text by which a user recognizes a program. */
export function describeFiles(files: SourceFile[] = []): string {
  return files.map(({ name, content = "" }) => `${name}: ${content}`).join("\n");
}
