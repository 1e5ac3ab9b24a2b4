/** List of jobs with filters, updated while it is shown. */
import { useEffect, useState } from "preact/hooks";

import { api, data, type JobSummary } from "../api/client";
import { languages, titleOf } from "../api/languages";
import { hasTokens, isEndUser, isOwner, maySubmit } from "../api/session";
import { ago, duration, fullTime, percent, size } from "../format";
import { href, replace, route } from "../route";
import { texts } from "../texts";
import { Button, Select } from "../ui/controls";
import { Choice, Pagination, parameters, setFilters, TextFilter, TimeFilter } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Empty, JobBadge, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { DeleteEndUser, endUserColumn } from "../usage/endUsers";

const REFRESH = 2_000;
const PAGE = 50;
/** Filters in the address. Their names are those of the API. */
const filters = ["state", "verdict", "language", "node", "priority"] as const;
type Filter = (typeof filters)[number];

let lastFilters: Record<string, string> = {};

/** Returns the link to the list, with the filters that it had last. */
export const jobsLink = (): string => href("jobs", lastFilters);

export function JobsPage() {
  lastFilters = parameters();
  const { order, cursor, label, ...given } = parameters();
  const key = route.value.query.toString();
  const { value, error, refresh } = usePoll(
    (signal) => {
      const query = {
        ...given,
        limit: PAGE,
        ...(order && { order }),
        ...(cursor && { cursor }),
        ...(label && { label: label.split(",").map((one) => one.trim()) }),
      };
      // The address has the texts as the API takes them.
      return data(api.GET("/v1/jobs", { params: { query: query as object }, signal }));
    },
    REFRESH,
    key,
  );
  const isFiltered = Boolean(label) || Object.keys(given).length > 0;
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1 class="grow">{texts.jobs.title}</h1>
        {value && <DeleteEndUser rows={value.jobs} onDeleted={refresh} />}
      </header>
      <Filters isFiltered={isFiltered} />
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && value.jobs.length > 0 && <JobTable jobs={value.jobs as JobSummary[]} />}
      {value?.jobs.length === 0 && (
        <NoJobs isFiltered={isFiltered} hasMore={value.next_cursor !== null} />
      )}
      <Pagination label={texts.jobs.title} next={value?.next_cursor} />
    </main>
  );
}

function NoJobs({ isFiltered, hasMore }: { isFiltered: boolean; hasMore: boolean }) {
  if (hasMore) {
    return <Empty>{texts.jobs.emptyPage}</Empty>;
  }
  if (isFiltered) {
    return <Empty>{texts.jobs.emptyFiltered}</Empty>;
  }
  return (
    <Empty>
      <p>{texts.jobs.empty}</p>
      {maySubmit.value && (
        <a class="button primary" href="#/run">
          {texts.jobs.emptyFirst}
        </a>
      )}
    </Empty>
  );
}

function Filters({ isFiltered }: { isFiltered: boolean }) {
  const readCluster = async (signal: AbortSignal) =>
    isEndUser.value ? undefined : data(api.GET("/v1/cluster", { signal }));
  const nodes = usePoll(readCluster, 60_000).value?.nodes;
  const known = Object.entries;
  const options: Record<Filter, [string, string][]> = {
    state: known(texts.states),
    verdict: known({ ...texts.verdicts, accepted: texts.jobs.acceptedOrSucceeded }),
    language: (languages.value ?? []).map(({ name, title }) => [name, title ?? name]),
    node: (nodes ?? []).map(({ id }) => [String(id), String(id)]),
    priority: known(texts.priorities),
  };
  const current = parameters();
  return (
    <search class="filters" aria-label={texts.jobs.filters}>
      {filters
        .filter((filter) => filter !== "node" || !isEndUser.value)
        .map((filter) => (
          <Choice
            key={filter}
            label={texts.jobs[filter]}
            options={options[filter]}
            value={current[filter] ?? ""}
            onChange={(value) => setFilters({ [filter]: value })}
          />
        ))}
      <TimeFilter />
      {hasTokens.value && <TextFilter name="owner" hint={texts.jobs.namesHint} />}
      <TextFilter name="end_user" />
      <TextFilter name="problem" hint={texts.jobs.namesHint} />
      <TextFilter name="label" hint={texts.jobs.labelHint} />
      {isFiltered && (
        <Button kind="quiet" label={texts.jobs.clear} onClick={() => replace("#/jobs")} />
      )}
      <span class="grow" />
      <Select
        label={texts.jobs.order}
        value={current["order"] ?? "newest"}
        options={[
          ["newest", texts.jobs.newest],
          ["oldest", texts.jobs.oldest],
        ]}
        onChange={(value) => setFilters({ order: value === "newest" ? "" : value })}
      />
    </search>
  );
}

/** The end of an id. Its beginning is a time, and so the same for many jobs. */
const shortId = (id: string): string => id.slice(-12);

function JobTable({ jobs }: { jobs: JobSummary[] }) {
  const names = texts.jobs.columns;
  const [now, setNow] = useState(Date.now());
  useEffect(() => setNow(Date.now()), [jobs]);
  const hasOwners = jobs.some(({ owner }) => owner && !isOwner(owner));
  const hasProblems = jobs.some(({ problem }) => problem);
  const hasLabels = jobs.some(({ labels }) => labels.length > 0);
  return (
    <Table
      label={texts.jobs.title}
      class="jobs"
      rows={jobs}
      keyOf={({ id }) => id}
      columns={[
        {
          title: names.result,
          show: ({ id, ...job }) => (
            <a class="cover" href={href(`jobs/${id}`)}>
              <span class="unseen">{texts.jobs.open(shortId(id))}</span>
              <JobBadge {...job} {...(job.replaced_by && { verdict: job.replaced_by.verdict })} />
            </a>
          ),
        },
        jobs.some(({ score }) => score !== null) && {
          title: names.score,
          class: "number",
          show: ({ score, checked, replaced_by: rejudged }) =>
            typeof rejudged?.score === "number"
              ? texts.jobs.rejudged(percent(rejudged.score))
              : score !== null && checked && percent(score),
        },
        hasOwners && {
          title: names.owner,
          class: "owner",
          show: ({ owner }) => <span title={owner}>{owner}</span>,
        },
        endUserColumn(jobs),
        hasProblems && {
          title: texts.jobs.problem,
          class: "clip",
          show: ({ problem = "", samples_only: isTry }) =>
            isTry ? `${texts.job.samples} ${problem}` : problem,
        },
        {
          title: names.job,
          class: "wide",
          show: ({ id }) => (
            <span class="code" title={id}>
              {shortId(id)}
            </span>
          ),
        },
        {
          title: names.language,
          show: ({ language }) => titleOf(language),
        },
        hasLabels && {
          title: names.labels,
          class: "labels wide",
          show: ({ labels }) =>
            labels.map((label) => (
              <span class="label" key={label}>
                {label}
              </span>
            )),
        },
        { title: names.node, class: "number wide", show: ({ node }) => node },
        {
          title: names.time,
          class: "number",
          show: ({ wall_ms: wall }) => typeof wall === "number" && duration(wall),
        },
        {
          title: names.memory,
          class: "number wide",
          show: ({ memory_kb: memory }) => (memory ? size(memory) : ""),
        },
        {
          title: names.submitted,
          class: "number",
          show: ({ submitted_at: at }) => <span title={fullTime(at)}>{ago(at, now)}</span>,
        },
      ]}
    />
  );
}
