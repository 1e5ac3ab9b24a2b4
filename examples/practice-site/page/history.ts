/** The user's submissions to a problem. They outlive their jobs, and follow a rejudging. */
import type { Client, SubmissionRecord } from "quorun";

import { byId, element, reportErrors } from "./dom.js";
import { renderSubmission, summarize } from "./result.js";

const PAGE = 20;

export async function showSubmissions(
  client: Client,
  problem: string,
  count = PAGE,
): Promise<void> {
  const items = [];
  // A temporary token lists only the submissions of its own end user.
  for await (const record of client.submissions({ problem, limit: count + 1 })) {
    items.push(renderItem(client, record));
  }
  byId("submissions").replaceChildren(...items.slice(0, count));
  byId("older").hidden = items.length <= count;
  byId("older").onclick = () => reportErrors(() => showSubmissions(client, problem, count + PAGE));
}

function renderItem(client: Client, record: SubmissionRecord): HTMLElement {
  const facts = [
    record.language,
    new Date(record.submitted_at).toLocaleString(),
    record.verdict === "accepted" &&
      record.runtime_ms !== undefined &&
      `runtime ${record.runtime_ms} ms`,
    record.job !== record.id && "rejudged",
    record.outdated && "the tests have changed since",
  ];
  const summary = element(
    "summary",
    summarize(record),
    " ",
    element("small", facts.filter(Boolean).join(", ")),
  );
  const details = element("details", summary);
  const body = details.appendChild(element("div"));

  // A list has neither the program nor the failed case.
  details.ontoggle = () =>
    reportErrors(async () => {
      if (details.open) {
        body.replaceChildren(...renderSubmission(await client.submission(record.id)));
      }
    });
  return element("li", details);
}
