/** Table of the best scores, by owner and problem. */
import { api, data, type Results } from "../api/client";
import { save } from "../api/transfers";
import { percent } from "../format";
import { TextFilter, TimeFilter } from "../jobs/JobsPage";
import { href, route } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { usePoll } from "../ui/poll";
import { Badge, Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { problemLink } from "./reference";

const REFRESH = 15_000;

type Row = Results["owners"][number];

export function ResultsPage() {
  const names = texts.problems.results;
  const filters = route.value.query.toString();
  const params = { query: Object.fromEntries(route.value.query) };
  const { value, error } = usePoll(
    (signal) => data(api.GET("/v1/results", { params, signal })) as Promise<Results>,
    REFRESH,
    filters,
  );
  const download = () => save(`v1/results?format=csv&${filters}`, { name: "results.csv", size: 0 });
  return (
    <main class="page" id="content">
      <a class="back" href="#/problems">
        {texts.problems.back}
      </a>
      <header class="page-head job-head">
        <div>
          <h1>{names.title}</h1>
          <span class="soft">{names.about}</span>
        </div>
        <Button icon="download" label={names.download} onClick={() => void download()} />
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <TimeFilter />
        <TextFilter name="problem" />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value?.owners.length === 0 && <Empty>{names.empty}</Empty>}
      {value && value.owners.length > 0 && (
        <Table
          label={names.title}
          class="scores"
          rows={value.owners}
          keyOf={({ owner }) => owner}
          columns={[
            {
              title: texts.jobs.owner,
              class: "owner",
              show: ({ owner }) => <a href={href("jobs", { owner })}>{owner || names.noOwner}</a>,
            },
            ...value.problems.map((problem) => ({
              title: <a href={problemLink(problem)}>{problem}</a>,
              show: (row: Row) => <Score row={row} problem={problem} />,
            })),
          ]}
        />
      )}
    </main>
  );
}

function Score({ row: { owner, problems }, problem }: { row: Row; problem: string }) {
  const names = texts.problems.results;
  const cell = Object.hasOwn(problems, problem) && problems[problem];
  if (!cell) {
    return <span class="soft">–</span>;
  }
  const { id, score } = cell.best;
  return (
    <div class="row">
      <a href={href(`jobs/${id}`)}>
        {typeof score === "number" ? (
          <Badge tone={score === 1 ? "good" : score > 0 ? "warn" : "bad"}>{percent(score)}</Badge>
        ) : (
          <Badge tone="plain">{names.notJudged}</Badge>
        )}
      </a>
      <a
        class="wide"
        href={href("jobs", { ...Object.fromEntries(route.value.query), owner, problem })}
      >
        {names.jobs(cell.submissions)}
      </a>
    </div>
  );
}
