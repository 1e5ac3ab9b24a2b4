/** Shows the view that the URL names: a problem, the playground, or the list of problems. */
import type { Client, Signature } from "quorun";

import { connect } from "./client.js";
import { byId, element, reportErrors } from "./dom.js";
import { showPlayground } from "./playground.js";
import { showProblem } from "./problem.js";

function formatSignature(signature: Signature): string {
  if (!signature.name) {
    return signature.class ?? "";
  }
  const parameters = (signature.parameters ?? []).map(({ name, type }) => `${name}: ${type}`);
  return `${signature.name}(${parameters.join(", ")}): ${signature.returns ?? "void"}`;
}

async function showList(client: Client): Promise<void> {
  const [problems, results] = await Promise.all([client.problems(), client.results()]);
  // A temporary token gets only the row of its own end user.
  const scores = results.owners[0]?.problems ?? {};

  for (const { name, title } of problems) {
    const { signature } = await client.problem(name);
    // The editor needs the starter code that a signature provides.
    if (!signature) {
      continue;
    }
    const link = element("a", title ?? name);
    link.href = `?problem=${name}`;
    const score = scores[name]?.best.score;
    const progress = typeof score === "number" ? `${Math.floor(score * 100)}%` : "Not tried";
    byId("problems").append(
      element("li", link, element("code", formatSignature(signature)), progress),
    );
  }
  byId("list").hidden = false;
}

await reportErrors(async () => {
  const { client, user } = await connect();
  byId("user").textContent = user;

  const query = new URLSearchParams(location.search);
  const problem = query.get("problem");
  if (problem) {
    await showProblem(client, problem);
  } else if (query.has("playground")) {
    showPlayground(client);
  } else {
    await showList(client);
  }
});
