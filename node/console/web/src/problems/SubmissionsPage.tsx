/** The submissions behind one score of the results. */
import { href } from "../route";
import { Submissions } from "../solve/Submissions";
import { texts } from "../texts";
import { parameters } from "../ui/filters";

export function SubmissionsPage() {
  const filter = parameters();
  const { problem, owner, end_user: endUser } = filter;
  return (
    <main class="page" id="content">
      <header class="page-head job-head">
        <div>
          <h1>{texts.problems.submissions}</h1>
          <span class="soft">{[problem, owner, endUser].filter(Boolean).join(" · ")}</span>
        </div>
        <a class="button" href={href("jobs", filter)}>
          {texts.submissions.jobs}
        </a>
      </header>
      <div class="panel">
        <Submissions filter={owner ? { end_user: "", ...filter } : filter} />
      </div>
    </main>
  );
}
