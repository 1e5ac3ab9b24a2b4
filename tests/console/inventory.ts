/** The way to each write and each dialog of the console. A test compares both with its sources. */
import { globSync, readFileSync } from "node:fs";
import { join } from "node:path";

import type { Console } from "./fixtures.js";

const SOURCES = join(import.meta.dirname, "../../node/console/web/src");

/** Returns the first group of each match in the console's sources, behind the name of its file. */
export function findInSources(pattern: RegExp): string[] {
  return globSync("**/*.{ts,tsx}", { cwd: SOURCES }).flatMap((file) =>
    [...readFileSync(join(SOURCES, file), "utf8").matchAll(pattern)].map(([, ...groups]) =>
      [file, ...groups].join(" "),
    ),
  );
}

/** The label of a button, or anything else that a user does. */
export type Step = string | ((ui: Console) => Promise<unknown>);

const fill =
  (label: string, text: string): Step =>
  ({ page }) =>
    page.getByRole("dialog").getByLabel(label, { exact: true }).fill(text);
const open =
  (summary: string): Step =>
  ({ page }) =>
    page.locator("summary", { hasText: summary }).first().click();
const menu =
  (label: RegExp): Step =>
  ({ page }) =>
    page.getByRole("button", { name: label }).last().click();
const tab =
  (name: string) =>
  ({ page }: Console) =>
    page.getByRole("tab", { name, exact: true }).click();
const tests: Step = async (ui) => {
  await tab("Tests")(ui);
  await ui.page.getByLabel("Expected output").fill("3");
};
const upload: Step = ({ page }) =>
  page.getByLabel("Add files").setInputFiles({ name: "a.txt", mimeType: "", buffer: Buffer.of(1) });
const tokenMenu = menu(/Actions for token/);
const nodeMenu = menu(/Actions for node 3/);
const SESSION = "sessions/{session}";
const TOKEN = "tokens?owner=site";

export interface Write {
  /** The source file, the method and the path. */
  call: string;
  /** The page. Names in braces stand for the IDs of what the test has created. */
  at: string;
  /** What the user does. Each button gets a double click. */
  steps: Step[];
  /** Text of the question that must come before the last step. */
  asks?: RegExp;
}

const write = (call: string, at: string, steps: Step[], asks?: RegExp): Write => ({
  call,
  at,
  steps,
  ...(asks && { asks }),
});

/** The DELETE requests that only stop a program which the user looks at. */
export const STOPS = /DELETE \/v1\/(jobs\/\{id\}|.*\{pid\})$/;
/** Closing a terminal ends its shell, without a place for a failure. */
export const UNSEEN = ["sessions/SessionTerminal.tsx DELETE /v1/jobs/{id}"];

// prettier-ignore
export const WRITES: Write[] = [
  write("run/execution.ts POST /v1/jobs", "run", ["Run"]),
  write("run/execution.ts POST /v1/jobs", "solve/sum", ["Submit"]),
  write("run/execution.ts POST /v1/jobs", "jobs/{finished}", ["Run again"]),
  write("run/execution.ts DELETE /v1/jobs/{id}", "run", [tab("Terminal"), (ui) => ui.edit("input()"), (ui) => ui.run(), (ui) => ui.page.getByRole("link", { name: "Details" }).waitFor(), "Stop"]),
  write("jobs/JobPage.tsx DELETE /v1/jobs/{id}", "jobs/{running}", ["Cancel job", "Cancel job"], /Owner: adminer/),
  write("run/SaveDialog.tsx PUT /v1/problems/{name}", "run", [tests, "Save as a problem", fill("Name", "new"), "Save"]),
  write("run/SaveDialog.tsx PATCH /v1/problems/{name}", "run", [tests, "Save as a problem", fill("Name", "sum"), "Save", "Replace"], /sum.*Owner: adminer/),
  write("problems/edits.ts PATCH /v1/problems/{name}", "problems/sum", ["Edit", open("Tests"), "Remove Test 2", "Save", "Delete and save"], /1 test will be deleted.*adminer/),
  write("problems/ProblemPage.tsx DELETE /v1/problems/{name}", "problems/sum", ["Delete", "Delete"], /sum.*Owner: adminer/),
  write("rejudgings/start.ts POST /v1/rejudgings", "problems/sum", ["Rejudge", "Start"]),
  write("rejudgings/RejudgingPage.tsx POST /v1/rejudgings/{id}/apply", "rejudgings/{rejudging}", ["Apply", "Apply"], /1 submission/),
  write("rejudgings/RejudgingPage.tsx DELETE /v1/rejudgings/{id}", "rejudgings/{rejudging}", ["Discard", "Discard"], /new results/),
  write("sessions/actions.ts POST /v1/sessions", "sessions", ["New session"]),
  write("sessions/actions.ts POST /v1/sessions/{id}/fork", SESSION, ["Fork"]),
  write("sessions/actions.ts POST /v1/sessions/{id}/runs", SESSION, [menu(/Actions for run/), "Rewind to this run", "Rewind"], /terminals.*adminer/),
  write("sessions/actions.ts POST /v1/sessions/{id}/rewind", "sessions/{idle}", [menu(/Actions for run/), "Rewind to this run", "Rewind"], /run 0.*adminer/),
  write("sessions/SessionPage.tsx POST /v1/sessions/{id}/runs", SESSION, [(ui) => ui.edit("1"), "Run"]),
  write("sessions/SessionPage.tsx DELETE /v1/sessions/{id}", SESSION, ["Delete", "Delete"], /session.*adminer/),
  write("sessions/SessionTerminal.tsx POST /v1/sessions/{id}/runs", SESSION, ["Open terminal"]),
  write("sessions/RunView.tsx DELETE /v1/jobs/{id}", SESSION, [(ui) => ui.region("Run 2").getByRole("button", { name: "Stop" }).dblclick()]),
  write("sessions/SessionProcesses.tsx DELETE /v1/sessions/{id}/processes/{pid}", SESSION, [(ui) => ui.region("Processes").getByRole("button").first().dblclick()]),
  write("sessions/SessionFiles.tsx POST /v1/sessions/{id}/runs", SESSION, [upload, "Replace"], /a.txt.*adminer/),
  write("sessions/FileTree.tsx DELETE /v1/sessions/{id}/root/{path}", SESSION, [menu(/Actions for a.txt/), (ui) => ui.region("Files").getByText("Delete").click(), "Delete"], /a.txt.*adminer/),
  write("sessions/SessionLinks.tsx PATCH /v1/sessions/{id}", SESSION, ["Add link…", fill("Host name", "db"), fill("Session ID", "0".repeat(36)), "Add"]),
  write("environments/BuildDialog.tsx PUT /v1/environments/{name}", "environments", ["New environment", fill("Name", "lab"), fill("Dockerfile", "FROM x"), "Build", "Replace"], /lab.*adminer/),
  write("environments/EnvironmentPage.tsx DELETE /v1/environments/{name}", "environments?name=lab", ["Delete", "Delete"], /lab.*adminer/),
  write("files/FilesPage.tsx DELETE /v1/files/{sha256}", "files", [menu(/Actions for/), "Delete", "Delete"], /adminer/),
  write("usage/endUsers.tsx DELETE /v1/end-users/{name}", "jobs?end_user=ada", ["Delete end user", fill("Owner", "site"), "Delete"], /ada.*Owner/),
  write("languages/LanguagesPage.tsx PATCH /v1/languages/{name}", "languages", [open("Python"), "Disable", "Disable"], /Python/),
  write("tokens/CreateDialog.tsx POST /v1/tokens", "tokens", ["New token", fill("Owner", "bo"), "Create"]),
  write("tokens/dialogs.tsx POST /v1/tokens/{id}/rotate", TOKEN, [tokenMenu, "Rotate", "Rotate"], /of site/),
  write("tokens/dialogs.tsx DELETE /v1/tokens/{id}", TOKEN, [tokenMenu, "Revoke", "Revoke"], /of site/),
  write("cluster/NodeTable.tsx POST /v1/cluster/nodes/{id}/drain", "cluster", [nodeMenu, "Resume"]),
  write("cluster/NodeTable.tsx POST /v1/cluster/leader", "cluster", [nodeMenu, "Make leader", "Make leader"], /node 3/),
  write("cluster/NodeTable.tsx DELETE /v1/cluster/nodes/{id}", "cluster", [nodeMenu, "Remove", "Remove"], /node 3/),
];

/** Each dialog: its source file, its page, and the steps that open it. */
export const DIALOGS: [file: string, at: string, steps: Step[]][] = [
  ["run/SaveDialog.tsx", "run", [tests, "Save as a problem"]],
  ["run/ShareDialog.tsx", "run", ["Share"]],
  ["run/FileTabs.tsx", "run", ["Add a file"]],
  ["problems/ProblemsPage.tsx", "problems", ["Add a problem"]],
  ["problems/EditDialog.tsx", "problems/sum", ["Edit"]],
  ["rejudgings/RejudgingPage.tsx", "rejudgings/{rejudging}?all=true", ["Program"]],
  ["sessions/SessionLinks.tsx", SESSION, ["Add link…"]],
  ["sessions/Changes.tsx", SESSION, [menu(/Actions for run 1/), "Show changed files"]],
  ["environments/BuildDialog.tsx", "environments", ["New environment"]],
  ["usage/endUsers.tsx", "jobs?end_user=ada", ["Delete end user"]],
  ["tokens/CreateDialog.tsx", "tokens", ["New token"]],
  ["tokens/dialogs.tsx", TOKEN, [tokenMenu, "Rotate"]],
  ["tokens/dialogs.tsx", TOKEN, [tokenMenu, "Details"]],
  ["cluster/AddNode.tsx", "cluster", ["Add a node"]],
];

/** Dialogs without fields that only a write opens: the question, and the secret of a new token. */
export const AFTER_WRITES = ["ui/dialog.tsx", "tokens/dialogs.tsx"];
