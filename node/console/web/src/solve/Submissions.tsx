/** The records of submissions, each with the result that counts. They outlive their jobs. */
import { useState } from "preact/hooks";

import { api, data, type SubmissionRecord } from "../api/client";
import { titleOf } from "../api/languages";
import { readPages } from "../api/paging";
import type { Draft } from "../drafts";
import { ago, duration, fullTime, percent, sentence } from "../format";
import type { Calls } from "../problems/signature";
import { href } from "../route";
import { programFiles, programOf } from "../run/files";
import { CompilerOutput } from "../run/OutputPanel";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Measures } from "../ui/Measures";
import { NEVER, usePoll, useRefresh } from "../ui/poll";
import { Badge, JobBadge, Loading } from "../ui/status";
import { TestCase } from "../ui/TestResults";
import { Text } from "../ui/values";
import { withFiles, type Work } from "./drafts";

const REFRESH = 5_000;
const PAGE = 20;

function readSubmissions(filter: object, wanted: number, signal: AbortSignal) {
  return readPages(wanted, async (paging) => {
    const query = { ...filter, ...paging };
    const page = await data(api.GET("/v1/submissions", { params: { query }, signal }));
    return { items: page.submissions, next: page.next_cursor };
  });
}

/** What the page for solving knows in addition to the records. */
interface WorkspaceProps {
  calls?: Calls | undefined;
  work?: Draft<Work>;
}

interface SubmissionsProps extends WorkspaceProps {
  /** Parameters of the API's list. */
  filter: Record<string, string>;
  isBusy?: boolean;
}

export function Submissions({ filter, isBusy, ...workspace }: SubmissionsProps) {
  const [wanted, setWanted] = useState(PAGE);
  const [opened, setOpened] = useState("");
  const read = (signal: AbortSignal) => readSubmissions(filter, wanted, signal);
  const { value, error, refresh } = usePoll(read, REFRESH, JSON.stringify(filter));
  useRefresh(refresh, `${wanted} ${isBusy}`);
  if (!value) {
    return error ? <p class="note error">{error.message}</p> : <Loading />;
  }

  return (
    <div class="submissions">
      <h2 class="unseen">{texts.problems.submissions}</h2>
      {value.items.length === 0 && <p class="note">{texts.submissions.empty}</p>}
      {value.items.map((record) => (
        <details
          key={record.id}
          open={record.id === opened}
          onToggle={({ currentTarget }) => {
            if (currentTarget.open || record.id === opened) {
              setOpened(currentTarget.open ? record.id : "");
            }
          }}
        >
          <Summary record={record} />
          {record.id === opened && <Submitted {...workspace} summary={record} />}
        </details>
      ))}
      {value.hasMore && (
        <p class="note">
          <Button label={texts.storage.more} onClick={() => setWanted(wanted + PAGE)} />
        </p>
      )}
    </div>
  );
}

function Summary({ record }: { record: SubmissionRecord }) {
  const { verdict, score, language, submitted_at: time } = record;
  return (
    <summary>
      <JobBadge state={verdict ? "finished" : "running"} verdict={verdict} />
      {score !== null && <span>{percent(score)}</span>}
      <span class="grow">{language && titleOf(language)}</span>
      {verdict === "accepted" && typeof record.runtime_ms === "number" && (
        <span title={texts.measures.runtimeHint}>
          {texts.measures.runtime} {duration(record.runtime_ms)}
        </span>
      )}
      {record.job !== record.id && <Badge tone="plain">{texts.submissions.rejudged}</Badge>}
      {record.outdated && <Badge tone="plain">{texts.problems.results.outdated}</Badge>}
      <span class="soft" title={fullTime(time)}>
        {ago(time, Date.now())}
      </span>
    </summary>
  );
}

/** What changes when a submission gets another result. */
type Identity = Pick<SubmissionRecord, "id" | "job" | "verdict">;

/** The program of a submission, and why it has failed. */
export function Submitted({ calls, work, summary }: WorkspaceProps & { summary: Identity }) {
  const params = { path: { id: summary.id } };
  const read = (signal: AbortSignal) => data(api.GET("/v1/submissions/{id}", { params, signal }));
  const { value: record, error } = usePoll(read, NEVER, `${summary.job} ${summary.verdict}`);
  if (!record) {
    return <p class="note">{error?.message ?? texts.loading}</p>;
  }

  const { failed_test: failed, failed_test_index: place = 0, message } = record;
  const program = programOf(record);
  const isKept = (record.source ?? record.source_base64 ?? record.source_files) !== undefined;
  const files = isKept ? programFiles(program) : [];
  return (
    <>
      <div class="test-details">
        <div class="row">
          {work && isKept && (
            <Button
              icon="edit"
              label={texts.job.edit}
              onClick={() => work.replace(withFiles(work, program.language, files))}
            />
          )}
          <JobLink id={record.job} />
        </div>
        {files.map(({ name, content }) => (
          <Text key={name} title={name} text={content ?? texts.run.notEditable} />
        ))}
        {!isKept && (
          <p class="note">
            {record.program === "over_quota"
              ? texts.submissions.overQuota
              : texts.submissions.notKept}
          </p>
        )}
      </div>
      {failed && (
        <div class="tests">
          <TestCase
            test={failed}
            calls={calls}
            name={failed.name ?? texts.run.test.name(place + 1)}
            isOwn={false}
            isFirstFailure
          />
        </div>
      )}
      <CompilerOutput job={record} />
      {message && !failed && <p class="note">{sentence(message)}</p>}
    </>
  );
}

/** Leads to all cases of a submission, as long as its job is kept. */
function JobLink({ id }: { id: string }) {
  const read = (signal: AbortSignal) =>
    data(api.GET("/v1/jobs/{id}", { params: { path: { id } }, signal }));
  const { value: job } = usePoll(read, NEVER, id);
  return job ? (
    <>
      <a class="button quiet" href={href(`jobs/${id}`)}>
        {texts.run.openJob}
      </a>
      <Measures job={job} />
    </>
  ) : null;
}
