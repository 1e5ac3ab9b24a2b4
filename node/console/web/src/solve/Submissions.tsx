/** The user's earlier submissions to a problem. */
import { useState } from "preact/hooks";

import { api, data, type JobSummary, type StoredProblem } from "../api/client";
import { readJob } from "../api/jobs";
import { titleOf } from "../api/languages";
import { rights } from "../api/session";
import { ago, duration, fullTime, percent } from "../format";
import { referenceOf } from "../problems/reference";
import { callsOf } from "../problems/signature";
import { href } from "../route";
import { programFiles, requestOf } from "../run/files";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Measures } from "../ui/Measures";
import { NEVER, usePoll, useRefresh } from "../ui/poll";
import { JobBadge, Loading } from "../ui/status";
import { Text } from "../ui/values";
import type { Drafts } from "./drafts";
import { Judgement } from "./Results";

const REFRESH = 5_000;
const PAGE = 20;

/** Reads at least so many submissions, if there are as many. The API lists runs among them. */
async function readSubmissions(problem: string, wanted: number, signal: AbortSignal) {
  const owner = rights.value?.name;
  const filter = { problem: [problem], limit: 100, ...(owner && { owner: [owner] }) };
  const jobs: JobSummary[] = [];
  let cursor = "";
  do {
    const query = { ...filter, ...(cursor && { cursor }) };
    const page = await data(api.GET("/v1/jobs", { params: { query }, signal }));
    jobs.push(...(page.jobs as JobSummary[]).filter((job) => !job.samples_only && !job.rejudge_of));
    cursor = page.next_cursor ?? "";
  } while (cursor && jobs.length < wanted);
  return { jobs, hasMore: cursor !== "" };
}

interface SubmissionsProps {
  problem: StoredProblem;
  drafts: Drafts;
}

export function Submissions({ isBusy, ...props }: SubmissionsProps & { isBusy: boolean }) {
  const [wanted, setWanted] = useState(PAGE);
  const [opened, setOpened] = useState("");
  const read = (signal: AbortSignal) => readSubmissions(referenceOf(props.problem), wanted, signal);
  const { value, error, refresh } = usePoll(read, REFRESH);
  useRefresh(refresh, `${wanted} ${isBusy}`);
  if (!value) {
    return error ? <p class="note error">{error.message}</p> : <Loading />;
  }

  return (
    <div class="submissions">
      <h2 class="unseen">{texts.problems.submissions}</h2>
      {value.jobs.length === 0 && <p class="note">{texts.solve.noSubmissions}</p>}
      {value.jobs.map((job) => (
        <details
          key={job.id}
          open={job.id === opened}
          onToggle={({ currentTarget }) => {
            if (currentTarget.open || job.id === opened) {
              setOpened(currentTarget.open ? job.id : "");
            }
          }}
        >
          <Summary job={job} />
          {job.id === opened && <Submitted {...props} summary={job} />}
        </details>
      ))}
      {value.hasMore && (
        <p class="note">
          <Button label={texts.storage.more} onClick={() => setWanted(value.jobs.length + PAGE)} />
        </p>
      )}
    </div>
  );
}

function Summary({ job }: { job: JobSummary }) {
  const rejudged = job.replaced_by?.score;
  return (
    <summary>
      <JobBadge {...job} />
      {job.score !== null && <span>{percent(job.score)}</span>}
      {typeof rejudged === "number" && <span>{texts.jobs.rejudged(percent(rejudged))}</span>}
      <span class="grow">{titleOf(job.language)}</span>
      {job.cpu_ms !== null && <span class="soft wide">{duration(job.cpu_ms)}</span>}
      <span class="soft" title={fullTime(job.submitted_at)}>
        {ago(job.submitted_at, Date.now())}
      </span>
    </summary>
  );
}

/** The program and the results of a submission. */
function Submitted({ problem, drafts, summary }: SubmissionsProps & { summary: JobSummary }) {
  const { id, state } = summary;
  const read = (signal: AbortSignal) => readJob(id, signal);
  const { value: job, error } = usePoll(read, NEVER, state);
  if (!job) {
    return <p class="note">{error?.message ?? texts.loading}</p>;
  }

  const files = programFiles(requestOf(job));
  return (
    <>
      <div class="test-details">
        <div class="row">
          <Button
            icon="edit"
            label={texts.job.edit}
            onClick={() => drafts.replace(job.language, files)}
          />
          <a class="button quiet" href={href(`jobs/${id}`)}>
            {texts.run.openJob}
          </a>
          <Measures job={job} />
        </div>
        {files.map(({ name, content }) => (
          <Text key={name} title={name} text={content ?? texts.run.notEditable} />
        ))}
      </div>
      <Judgement job={job} kind="submission" calls={callsOf(problem.content)} />
    </>
  );
}
