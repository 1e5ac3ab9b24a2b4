/** The latest run of the program in the editor. It goes on while other pages are shown. */
import { effect, signal } from "@preact/signals";

import type { Size } from "../api/attach";
import { maySubmit } from "../api/session";
import { storeInTab, tabText } from "../storage";
import { Execution } from "./execution";
import type { SourceFile } from "./files";
import { program } from "./program";
import { submission } from "./request";

const KEY = "job";

export const execution = signal<Execution | undefined>(undefined);
/** Files as they were at the start of that run. */
export const ranFiles = signal<SourceFile[]>([]);
/** Size of the terminal on the page. */
export const terminalSize = signal<Size>({ rows: 24, columns: 80 });

export function run(): void {
  start(false);
}

/** Runs only the tests of the selected problem that are not hidden, which is no submission. */
export function trySamples(): void {
  start(true);
}

function start(samplesOnly: boolean): void {
  if (!maySubmit.value || program.value.files.length === 0) {
    return;
  }
  execution.value?.leave();
  try {
    ranFiles.value = program.value.files;
    const request = submission(program.value, terminalSize.value);
    execution.value = Execution.start(samplesOnly ? { ...request, samples_only: true } : request);
  } catch (error) {
    refuse((error as Error).message);
  }
}

/** Shows why there is nothing to run. */
export function refuse(problem: string): void {
  execution.value = Execution.refuse(problem);
}

/** Removes the result from the page. A program that still runs stays, so that it can be stopped. */
export function clear(): void {
  if (execution.value?.isOver) {
    forget();
  }
}

/** Removes the run of another program from the page. Its job goes on. */
export function forget(): void {
  execution.value?.leave();
  execution.value = undefined;
  storeInTab(KEY, null);
}

export async function stop(): Promise<void> {
  await execution.value?.cancel();
}

/** Continues with the job that was shown before a reload. */
export function resume(): void {
  const [id, isInteractive] = (tabText(KEY) ?? "").split(" ");
  if (id) {
    execution.value = Execution.resume(id, isInteractive === "true");
  }
}

effect(() => {
  const { id, isInteractive } = execution.value ?? {};
  if (id?.value) {
    storeInTab(KEY, `${id.value} ${isInteractive}`);
  }
});
