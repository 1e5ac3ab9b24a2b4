/** One page of the problems, with their labels and the user's scores. */
import type { Client, Problem } from "quorun";

import { byId, element } from "./dom.js";

interface ProblemPage {
  problems: Problem[];
  next_cursor: string | null;
}

/** Parameters that the page's URL shares with the API. */
const PARAMETERS = ["search", "label", "cursor"];

export async function showList(client: Client, query: URLSearchParams): Promise<void> {
  const filter = new URLSearchParams(
    [...query].filter(([name, value]) => PARAMETERS.includes(name) && value),
  );
  byId<HTMLInputElement>("search").value = filter.get("search") ?? "";
  byId<HTMLInputElement>("label").value = filter.get("label") ?? "";

  // `client.problems` would read all pages.
  const page = await client.request<ProblemPage>("GET", `/v1/problems?${filter}`);
  const rows = new Map(page.problems.map((problem) => [problem.name, renderRow(problem)]));
  byId("problems").append(...rows.values());

  if (page.next_cursor) {
    filter.set("cursor", page.next_cursor);
    byId("list-end").append(link("Next page", filter));
  } else if (page.problems.length === 0) {
    byId("list-end").append("No problem matches.");
  }
  byId("list").hidden = false;

  if (rows.size > 0) {
    // A temporary token gets only the row of its own end user.
    const { owners } = await client.results({ problem: [...rows.keys()] });
    const scores = new Map(Object.entries(owners[0]?.problems ?? {}));
    for (const [name, row] of rows) {
      const score = scores.get(name)?.best.score;
      row.append(typeof score === "number" ? `${Math.floor(score * 100)}%` : "Not tried");
    }
  }
}

function renderRow({ name, title, labels = [] }: Problem): HTMLElement {
  const tags = labels.filter((label) => label !== "published");
  return element(
    "li",
    link(title ?? name, { problem: name }),
    element("small", ...tags.map((label) => link(label, { label }))),
  );
}

function link(text: string, query: URLSearchParams | Record<string, string>): HTMLElement {
  const anchor = element("a", text);
  anchor.href = `?${new URLSearchParams(query)}`;
  return anchor;
}
