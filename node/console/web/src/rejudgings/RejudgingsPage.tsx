/** List of rejudgings. */
import { api, data } from "../api/client";
import { ago, fullTime } from "../format";
import { href } from "../route";
import { texts } from "../texts";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { RejudgingBadge, RejudgingPage } from "./RejudgingPage";

const REFRESH = 5_000;

/** Shows the list, or the rejudging that the address names. */
export default function RejudgingsPage({ path: [id] }: { path: string[] }) {
  return id ? <RejudgingPage id={id} key={id} /> : <List />;
}

function List() {
  const names = texts.rejudgings;
  const { value, error } = usePoll(
    (signal) => data(api.GET("/v1/rejudgings", { signal })),
    REFRESH,
  );
  const rows = value?.rejudgings.toSorted((a, b) => b.created_at.localeCompare(a.created_at));
  return (
    <main class="page" id="content">
      <a class="back" href="#/problems">
        {texts.problems.back}
      </a>
      <header class="page-head">
        <h1>{names.title}</h1>
      </header>
      {error && <Empty>{error.message}</Empty>}
      {!rows && !error && <Loading />}
      {rows?.length === 0 && <Empty>{names.empty}</Empty>}
      {rows && rows.length > 0 && (
        <Table
          label={names.title}
          rows={rows}
          keyOf={({ id }) => id}
          columns={[
            {
              title: texts.problems.title,
              class: "clip",
              show: ({ id, problems = [] }) => (
                <a href={href(`rejudgings/${id}`)}>{problems.join(", ") || names.one}</a>
              ),
            },
            { title: texts.jobs.state, show: (row) => <RejudgingBadge rejudging={row} /> },
            { title: texts.problems.submissions, class: "number wide", show: ({ jobs }) => jobs },
            { title: names.changed, class: "number", show: ({ changed }) => changed },
            {
              title: texts.sessions.columns.created,
              class: "number wide",
              show: ({ created_at: at }) => <span title={fullTime(at)}>{ago(at, Date.now())}</span>,
            },
          ]}
        />
      )}
    </main>
  );
}
