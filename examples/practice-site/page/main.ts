/** Shows the view that the URL names: a problem, the playground, or the list of problems. */
import { connect } from "./client.js";
import { byId, reportErrors } from "./dom.js";
import { showList } from "./list.js";
import { showPlayground } from "./playground.js";
import { showProblem } from "./problem.js";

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
