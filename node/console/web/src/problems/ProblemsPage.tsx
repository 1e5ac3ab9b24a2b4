/** List of problems. */
import { useState } from "preact/hooks";

import { api, data, type Results, type StoredProblem } from "../api/client";
import { currentNode } from "../api/connection";
import { hasTokens, isAdmin, isOwner, mayEditProblems, rights } from "../api/session";
import { ago, fullTime, percent } from "../format";
import { href, route } from "../route";
import { change } from "../run/program";
import { texts } from "../texts";
import { Button, CopyButton } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { Pagination, parameters, TextFilter } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Badge, Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { referenceOf } from "./reference";

const REFRESH = 10_000;
const PAGE = 50;

export function ProblemsPage() {
  const { cursor, search, label } = parameters();
  const { value, error } = usePoll(
    (signal) => {
      const query = {
        limit: PAGE,
        ...(cursor && { cursor }),
        ...(search && { search }),
        ...(label && {
          label: label
            .split(",")
            .map((one) => one.trim())
            .filter(Boolean),
        }),
      };
      return data(api.GET("/v1/problems", { params: { query }, signal }));
    },
    REFRESH,
    route.value.query.toString(),
  );
  const [isAdding, setAdding] = useState(false);
  return (
    <main class="page" id="content">
      <header class="page-head wraps">
        <h1 class="grow">{texts.problems.title}</h1>
        <a class="button" href="#/results">
          {texts.problems.results.title}
        </a>
        {mayEditProblems.value && (
          <a class="button" href="#/rejudgings">
            {texts.rejudgings.title}
          </a>
        )}
        {mayEditProblems.value && (
          <Button
            kind="primary"
            icon="plus"
            label={texts.problems.add.action}
            onClick={() => setAdding(true)}
          />
        )}
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <TextFilter name="search" />
        <TextFilter name="label" hint={texts.problems.labelHint} />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && value.problems.length > 0 && <ProblemTable problems={value.problems} />}
      {value?.problems.length === 0 && (
        <Empty>{search || label ? texts.problems.emptyFiltered : texts.problems.empty}</Empty>
      )}
      <Pagination label={texts.problems.title} next={value?.next_cursor} />
      {isAdding && <AddDialog onClose={() => setAdding(false)} />}
    </main>
  );
}

/** Returns the link to a problem. The owner is empty for a problem that has none. */
function linkOf(name: string, owner: string | null): string {
  const query = isOwner(owner) ? "" : `?owner=${encodeURIComponent(owner ?? "")}`;
  return href(`problems/${name}`) + query;
}

type Scores = Results["owners"][number]["problems"];

/** Returns the user's best submissions, by problem. */
async function ownScores(signal: AbortSignal): Promise<Scores> {
  const { owners } = (await data(api.GET("/v1/results", { signal }))) as Results;
  const own = owners.find((row) => isOwner(row.owner) && row.end_user === rights.value?.end_user);
  return own?.problems ?? {};
}

function Progress({ scores, problem }: { scores: Scores; problem: StoredProblem }) {
  const reference = referenceOf(problem);
  const best = Object.hasOwn(scores, reference) ? scores[reference]?.best : undefined;
  if (best?.verdict === "accepted") {
    return <Badge tone="good">{texts.problems.solved}</Badge>;
  }
  return typeof best?.score === "number" ? <Badge tone="warn">{percent(best.score)}</Badge> : null;
}

function ProblemTable({ problems }: { problems: StoredProblem[] }) {
  const names = texts.problems.columns;
  const now = Date.now();
  const hasOwners = problems.some(({ owner }) => !isOwner(owner));
  const isAuthor =
    isAdmin.value || (mayEditProblems.value && problems.some(({ owner }) => isOwner(owner)));
  const isLearner = !isAuthor || (hasOwners && !isAdmin.value);
  const { value: scores = {} } = usePoll<Scores>(
    async (signal) => (isLearner ? ownScores(signal) : {}),
    REFRESH,
    String(isLearner),
  );
  return (
    <Table
      label={texts.problems.title}
      class="problems"
      rows={problems}
      keyOf={({ name, owner }) => `${owner} ${name}`}
      columns={[
        {
          title: names.name,
          class: "clip",
          show: ({ name, owner }) => (
            <a class="cover" href={linkOf(name, owner)}>
              {name}
            </a>
          ),
        },
        {
          title: names.title,
          class: "clip wide",
          show: ({ title }) => <span title={title ?? ""}>{title}</span>,
        },
        isLearner && {
          title: names.progress,
          show: (problem) => <Progress scores={scores} problem={problem} />,
        },
        isAuthor &&
          problems.some(({ labels }) => labels) && {
            title: texts.jobs.labels,
            class: "clip wide",
            show: ({ labels = [] }) => <span title={labels.join(", ")}>{labels.join(", ")}</span>,
          },
        hasOwners && {
          title: names.owner,
          class: "owner wide",
          show: ({ owner }) => <span title={owner ?? ""}>{owner}</span>,
        },
        problems.some(({ shared_with: shared }) => shared) && {
          title: texts.problems.shared,
          class: "clip wide",
          show: ({ shared_with: shared }) => texts.problems.sharedWith(shared),
        },
        { title: names.tests, class: "number", show: ({ tests }) => tests || texts.run.unit.title },
        isAuthor && { title: names.version, class: "number wide", show: ({ version }) => version },
        isAuthor && {
          title: names.changed,
          class: "number",
          show: ({ changed_at: at }) => <span title={fullTime(at)}>{ago(at, now)}</span>,
        },
      ]}
    />
  );
}

/** Leads to the editor of tests, and shows the command that imports a package. */
function AddDialog({ onClose }: { onClose: () => void }) {
  const names = texts.problems.add;
  const command = [
    ...(hasTokens.value ? ["QUORUN_TOKEN_FILE=~/.quorun-token"] : []),
    `quorun problem push ${names.placeholder}`,
    `--url ${currentNode().href.replace(/\/$/, "")}`,
  ].join(" \\\n    ");
  return (
    <Dialog title={names.title} onClose={onClose}>
      <p>{names.writeAbout}</p>
      <a class="button primary" href="#/run" onClick={() => change({ mode: "tests", problem: "" })}>
        {names.write}
      </a>
      <p>{names.about}</p>
      <pre class="output command" tabIndex={0} aria-label={names.command}>
        {command}
      </pre>
      {hasTokens.value && <p class="soft">{names.token}</p>}
      <footer>
        <CopyButton text={command} />
      </footer>
    </Dialog>
  );
}
