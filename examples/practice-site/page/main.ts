/** Shows the view that the URL names: a problem, the playground, or the list of problems. */
import { connect } from "./client.js";
import { byId, reportErrors } from "./dom.js";
import { showList } from "./list.js";
import { showPlayground } from "./playground.js";
import { showProblem } from "./problem.js";

/** Loading time after which the page explains the wait, in milliseconds. */
const SLOW_MS = 2000;

// While the cluster is down, the client repeats a request for a minute before it throws an error.
const loading = byId("loading");
setTimeout(() => (loading.textContent = "The judge is not responding. Still trying…"), SLOW_MS);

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
    await showList(client, query);
  }
});
loading.remove();
