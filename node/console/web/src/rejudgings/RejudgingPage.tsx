/** One rejudging: each submitter with the old and the new result, before any of it counts. */
import { useState } from "preact/hooks";

import { api, data, type RejudgedJob, type Rejudging } from "../api/client";
import { readPages } from "../api/paging";
import { mayEditProblems } from "../api/session";
import { fullTime, percent } from "../format";
import { go, href, replace } from "../route";
import { Submitted } from "../solve/Submissions";
import { texts } from "../texts";
import { Button, Checkbox } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { parameters } from "../ui/filters";
import { usePoll, useRefresh } from "../ui/poll";
import { Badge, Empty, JobBadge, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { confirmLoss } from "../ui/write";
import { rejudge } from "./start";

const REFRESH = 1_000;
const ROWS_REFRESH = 30_000;
const PAGE = 100;

const names = texts.rejudgings;

export function RejudgingBadge({ rejudging: { state, outdated } }: { rejudging: Rejudging }) {
  if (outdated) {
    return <Badge tone="warn">{names.isOutdated}</Badge>;
  }
  const tone = state === "applied" ? "good" : state === "ready" ? "plain" : "busy";
  return <Badge tone={tone}>{names.states[state]}</Badge>;
}

export function RejudgingPage({ id }: { id: string }) {
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/rejudgings/{id}", { params: { path: { id } }, signal })),
    REFRESH,
  );
  return (
    <main class="page" id="content">
      <a class="back" href="#/rejudgings">
        {names.back}
      </a>
      {!value && (error ? <Empty>{error.message}</Empty> : <Loading />)}
      {value && <Summary rejudging={value} onChange={refresh} />}
      {value && value.jobs > 0 && <Changes rejudging={value} />}
    </main>
  );
}

function Summary({ rejudging, onChange }: { rejudging: Rejudging; onChange: () => void }) {
  const { id, owner, state, outdated, message, finished, jobs, changed, problems = [] } = rejudging;
  const params = { path: { id } };
  const isApplied = state === "applying" || state === "applied";

  const apply = async (): Promise<void> => {
    await confirmLoss({ ...names.apply, about: names.apply.about(changed, jobs), owner }, () =>
      data(api.POST("/v1/rejudgings/{id}/apply", { params })),
    );
    onChange();
  };
  const removal = isApplied ? names.remove : names.discard;
  const remove = async (): Promise<void> => {
    await confirmLoss({ ...removal, owner }, () =>
      data(api.DELETE("/v1/rejudgings/{id}", { params })),
    );
    go("#/rejudgings");
  };

  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{problems.length > 0 ? names.of(problems.join(", ")) : names.one}</h1>
          <div class="result" role="status">
            <RejudgingBadge rejudging={rejudging} />
            <span>{names.progress(finished, jobs, changed)}</span>
          </div>
          <span class="soft">{texts.sessions.about(fullTime(rejudging.created_at))}</span>
        </div>
        {mayEditProblems.value && (
          <div class="row">
            {outdated && problems.length > 0 && (
              <Button kind="primary" label={names.again} onClick={() => rejudge(problems)} />
            )}
            {!isApplied && !outdated && (
              <Button
                kind="primary"
                label={names.apply.action}
                disabled={state !== "ready" || jobs === 0}
                onClick={apply}
              />
            )}
            <Button
              kind="danger"
              label={removal.action}
              disabled={state === "applying"}
              onClick={remove}
            />
          </div>
        )}
      </header>
      {outdated && <p class="warning">{names.outdated}</p>}
      {message && <p class="message">{names.nothing(message)}</p>}
      {rejudging.without_program > 0 && (
        <p class="message">{names.withoutProgram(rejudging.without_program)}</p>
      )}
      {rejudging.superseded > 0 && <p class="message">{names.superseded(rejudging.superseded)}</p>}
    </>
  );
}

function readRows(id: string, showsAll: boolean, wanted: number, signal: AbortSignal) {
  return readPages(wanted, async (paging) => {
    const params = { path: { id }, query: { ...paging, ...(!showsAll && { changed: true }) } };
    const page = await data(api.GET("/v1/rejudgings/{id}/jobs", { params, signal }));
    return { items: page.jobs, next: page.next_cursor };
  });
}

const submitterOf = ({ owner, end_user: endUser }: RejudgedJob): string =>
  [owner, endUser].filter(Boolean).join(" · ") || texts.problems.results.noOwner;

function Changes({ rejudging: { id, finished, state } }: { rejudging: Rejudging }) {
  const showsAll = Boolean(parameters()["all"]);
  const [wanted, setWanted] = useState(PAGE);
  const [opened, open] = useState<RejudgedJob>();
  const read = (signal: AbortSignal) => readRows(id, showsAll, wanted, signal);
  const { value, error, refresh } = usePoll(read, ROWS_REFRESH, String(showsAll));
  useRefresh(refresh, `${finished} ${state} ${wanted}`);

  return (
    <>
      <Checkbox
        label={names.showAll}
        isChecked={showsAll}
        onChange={(is) => replace(href(`rejudgings/${id}`, { all: is ? "true" : "" }))}
      />
      {!value && (error ? <Empty>{error.message}</Empty> : <Loading />)}
      {value?.items.length === 0 && <Empty>{names.noChanges}</Empty>}
      {value && value.items.length > 0 && (
        <Table
          label={names.results}
          class="rejudged"
          rows={value.items}
          keyOf={({ after }) => after.id}
          columns={[
            { title: names.submitter, show: submitterOf },
            new Set(value.items.map(({ problem }) => problem)).size > 1 && {
              title: texts.jobs.problem,
              show: ({ problem }) => problem,
            },
            { title: names.before, show: ({ before }) => <Result {...before} /> },
            {
              title: names.after,
              show: ({ after }) => (
                <a href={href(`jobs/${after.id}`)}>
                  <Result {...after} />
                </a>
              ),
            },
            {
              title: <span class="unseen">{texts.run.editor}</span>,
              class: "actions",
              show: (row) =>
                row.submission && (
                  <Button kind="quiet" label={texts.run.editor} onClick={() => open(row)} />
                ),
            },
          ]}
        />
      )}
      {value?.hasMore && (
        <Button label={texts.storage.more} onClick={() => setWanted(wanted + PAGE)} />
      )}
      {opened?.submission && (
        <Dialog title={names.program(submitterOf(opened))} onClose={() => open(undefined)}>
          <Submitted summary={{ id: opened.submission, job: "", verdict: null }} />
        </Dialog>
      )}
    </>
  );
}

function Result({ verdict = null, score }: RejudgedJob["before"]) {
  return (
    <span class="row">
      <JobBadge state={verdict ? "finished" : "running"} verdict={verdict} />
      {typeof score === "number" && percent(score)}
    </span>
  );
}
