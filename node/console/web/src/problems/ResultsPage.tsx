/** Table of the best scores, by owner, end user and problem. */
import { api, data, type Results } from "../api/client";
import { load } from "../api/connection";
import { UserError } from "../api/errors";
import { saveBlob } from "../api/transfers";
import { Draft } from "../drafts";
import { percent, roundedDown, zonedTime } from "../format";
import { isObject } from "../json";
import { href } from "../route";
import { texts } from "../texts";
import { Button, FileButton } from "../ui/controls";
import { Pagination, parameters, TextFilter, TimeFilter } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Badge, Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { DeleteEndUser, endUserColumn } from "../usage/endUsers";
import type { ClassList } from "./list";
import { problemLink } from "./reference";

const REFRESH = 15_000;
const PAGE = 50;
/** Number of problems that get a column. */
const COLUMNS = 50;

type Row = Results["owners"][number] & { cells?: string[] };
type Best = Row["problems"][string];

/** Returns the score of a submission. A failure of the cluster or of the tests has none. */
function scoreOf({ best: { score, verdict } }: Best): number | null {
  return verdict === "internal_error" || verdict === "cancelled" ? null : score;
}

function totalOf({ problems }: Row): string {
  const scores = Object.values(problems).map(scoreOf);
  const total = scores.reduce<number>((sum, score) => sum + (score ?? NaN), 0);
  return Number.isNaN(total) ? texts.problems.results.notJudged : String(roundedDown(total));
}

/** Returns a row for everybody in a list, and then those of the other owners. */
function rowsOf({ owners }: Results, { people }: ClassList): Row[] {
  const listed = people.flatMap((person): Row[] => {
    // An owner has a row for each of its end users.
    const rows = owners.filter(({ owner }) => owner === person.owner);
    return rows.length > 0
      ? rows.map((row) => ({ ...row, ...person }))
      : [{ problems: {}, ...person }];
  });
  return [...listed, ...owners.filter((row) => !people.some(({ owner }) => owner === row.owner))];
}

function listOf(kept: unknown): ClassList | undefined {
  const isList = isObject(kept) && Array.isArray(kept["head"]) && Array.isArray(kept["people"]);
  return isList ? (kept as unknown as ClassList) : undefined;
}

export function ResultsPage() {
  const names = texts.problems.results;
  const { cursor, ...filter } = parameters();
  const roster = Draft.of("roster", listOf);
  const list = roster.value;
  // Only all rows show who in a list has submitted nothing.
  const params = { query: list ? filter : { ...filter, limit: PAGE, ...(cursor && { cursor }) } };
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/results", { params, signal })) as Promise<Results>,
    REFRESH,
    JSON.stringify(params),
  );
  const choose = async ([file]: File[]): Promise<void> => {
    const { readList } = await load(() => import("./list"));
    const found = file && (await readList(file));
    if (!found) {
      throw new UserError(names.badList);
    }
    roster.set(found);
  };
  const download = async (): Promise<void> => {
    const query = { ...filter, format: "csv" };
    const csv = await data(api.GET("/v1/results", { params: { query }, parseAs: "blob" }));
    const whole = list && (await load(() => import("./list"))).withList(await csv.text(), list);
    saveBlob(whole ? new Blob([whole]) : csv, "results.csv");
  };
  const rows = value ? rowsOf(value, list ?? { head: [], people: [] }) : [];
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
        <div class="row">
          {value && <DeleteEndUser rows={value.owners} onDeleted={refresh} />}
          <FileButton label={names.addList} hint={names.listHint} onChoose={choose} />
          {list && <Button label={names.removeList} onClick={() => roster.clear()} />}
          <Button icon="download" label={names.download} onClick={download} />
        </div>
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <TimeFilter />
        <TextFilter name="problem" hint={texts.jobs.namesHint} />
        <TextFilter name="end_user" />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && rows.length === 0 && (
        <Empty>{value.next_cursor ? texts.jobs.emptyPage : names.empty}</Empty>
      )}
      {value && rows.length > 0 && (
        <Table
          label={names.title}
          class="scores"
          rows={rows}
          keyOf={({ owner, end_user: endUser, cells = [] }) => [owner, endUser, ...cells].join()}
          columns={[
            {
              title: texts.jobs.owner,
              class: "owner",
              show: ({ owner }) => <a href={href("jobs", { owner })}>{owner || names.noOwner}</a>,
            },
            endUserColumn(rows),
            ...(list?.head ?? []).map((title, at) => ({
              title: title || names.person,
              class: at < 1 ? "clip" : "clip wide",
              show: ({ cells }: Row) => cells?.[at],
            })),
            { title: names.total, class: "number", show: totalOf },
            ...value.problems.slice(0, COLUMNS).map((problem) => ({
              title: <a href={problemLink(problem)}>{problem}</a>,
              show: (row: Row) => <Score row={row} problem={problem} />,
            })),
          ]}
        />
      )}
      {value && value.problems.length > COLUMNS && (
        <p class="soft">{names.further(value.problems.length - COLUMNS)}</p>
      )}
      {!list && <Pagination label={names.title} next={value?.next_cursor} />}
    </main>
  );
}

function Score({ row, problem }: { row: Row; problem: string }) {
  const { owner, end_user: endUser = "", problems } = row;
  const names = texts.problems.results;
  const cell = Object.hasOwn(problems, problem) && problems[problem];
  if (!cell) {
    return <span class="soft">–</span>;
  }
  const score = scoreOf(cell);
  const link = href("submissions", {
    ...parameters(),
    cursor: "",
    owner,
    end_user: endUser,
    problem,
  });
  return (
    <div class="row">
      <a href={link}>
        {typeof score === "number" ? (
          <Badge tone={score === 1 ? "good" : score > 0 ? "warn" : "bad"}>{percent(score)}</Badge>
        ) : (
          <Badge tone="plain">{names.notJudged}</Badge>
        )}
      </a>
      {cell.outdated && <Badge tone="plain">{names.outdated}</Badge>}
      <span class="soft wide">{cell.submitted_at && zonedTime(cell.submitted_at)}</span>
      <a class="wide" href={link}>
        {names.submissions(cell.submissions)}
      </a>
    </div>
  );
}
