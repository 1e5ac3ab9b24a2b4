/** One problem: its statement, the editor, Run and Submit. */
import type { Client, JobOptions, Problem } from "quorun";

import { byId, element, reportErrors } from "./dom.js";
import { keepTab } from "./editor.js";
import { showSubmissions } from "./history.js";
import { renderResult } from "./result.js";
import { renderStatement } from "./statement.js";

const language = byId<HTMLSelectElement>("language");
const editor = byId<HTMLTextAreaElement>("solution");
const custom = byId<HTMLTextAreaElement>("custom");
const buttons = byId<HTMLFieldSetElement>("buttons");

/** The latest result in each language. The page shows only that of the selected one. */
const results = new Map<string, HTMLElement[]>();

export async function showProblem(client: Client, name: string): Promise<void> {
  // For a temporary token, the content has neither hidden tests nor the solution.
  const problem = await client.problem(name, { include: "content" });
  showStatement(problem);
  setUpEditor(name, problem.starters ?? (await emptyStarters(client, problem)));

  byId("run").onclick = () =>
    reportErrors(() => judge(client, { problem: name, ...runOptions(problem) }));
  byId("submit").onclick = () =>
    reportErrors(async () => {
      await judge(client, { problem: name });
      await showSubmissions(client, name);
    });

  await showSubmissions(client, name);
  byId("problem").hidden = false;
}

/** Only a signature gives starter code in every language. */
async function emptyStarters(
  client: Client,
  { content }: Problem,
): Promise<Record<string, string>> {
  const names = content?.languages?.length
    ? content.languages
    : (await client.languages()).map(({ name }) => name);
  return Object.fromEntries(names.map((name) => [name, ""]));
}

function hasArguments({ signature, content }: Problem): boolean {
  return Boolean(signature ?? content?.function);
}

function showStatement(problem: Problem): void {
  const { name, title, content } = problem;
  byId("title").textContent = title ?? name;
  byId("statement").replaceChildren(renderStatement(content ?? {}));

  // A stored call has its list of arguments in `stdin` and its result in `expected`, both as JSON.
  const examples = (content?.tests ?? []).map((test) => ({
    input: hasArguments(problem) ? test.stdin?.trim().slice(1, -1) : (test.stdin ?? ""),
    output: test.expected,
  }));
  byId("examples").textContent = examples
    .map(({ input, output }) => `Input:  ${input}\nOutput: ${output}`)
    .join("\n\n");
  custom.placeholder = examples[0]?.input ?? "";
}

/** Fills the editor with the user's draft in the selected language, or with the starter code. */
function setUpEditor(name: string, starters: Record<string, string>): void {
  for (const option of Object.keys(starters)) {
    language.add(new Option(option, option, false, option === "python"));
  }

  const key = () => `draft/${name}/${language.value}`;
  const load = () => (editor.value = localStorage.getItem(key()) || starters[language.value]);
  editor.oninput = () => localStorage.setItem(key(), editor.value);
  language.onchange = () => {
    load();
    showResult();
  };
  keepTab(editor);
  load();
}

/** Selects the user's own test case, or else the examples. Neither records a score. */
function runOptions(problem: Problem): JobOptions {
  if (!custom.value.trim()) {
    return { samples_only: true };
  }
  if (!hasArguments(problem)) {
    return { custom_tests: [{ stdin: custom.value.replace(/\n?$/, "\n") }] };
  }
  const written = `[${custom.value}]`;
  try {
    JSON.parse(written);
  } catch {
    throw new Error(`Write the arguments as JSON values, such as ${custom.placeholder}`);
  }
  // As text, an integer keeps all its digits.
  return { custom_tests: [{ stdin: written }] };
}

function showResult(): void {
  byId("result").replaceChildren(...(results.get(language.value) ?? []));
}

async function judge(client: Client, options: JobOptions): Promise<void> {
  // The user can select another language while the job runs.
  const judged = language.value;
  results.set(judged, [element("p", "Running…")]);
  showResult();

  // A disabled button would take the focus with it.
  if (buttons.contains(document.activeElement)) {
    editor.focus({ preventScroll: true });
  }
  buttons.disabled = true;
  try {
    // If a node fails, the client continues at another one, and the job counts once.
    const job = await client.run(judged, editor.value, options);
    results.set(judged, renderResult(job));
  } catch (error) {
    results.delete(judged);
    throw error;
  } finally {
    buttons.disabled = false;
    showResult();
  }
}
