/** Jobs, CPU time and session time by owner, end user and day. */
import { api, data, type Usage, type UsageList } from "../api/client";
import { hasTokens, isAdmin } from "../api/session";
import { saveBlob } from "../api/transfers";
import { amount, duration } from "../format";
import { route } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Choice, Pagination, parameters, setFilters, TextFilter } from "../ui/filters";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { type Column, Table } from "../ui/Table";
import { EndUserLink } from "./endUsers";

const REFRESH = 30_000;
const PAGE = 100;
const GROUPS = ["owner", "end_user", "day"] as const;
type Group = (typeof GROUPS)[number];

export function UsagePage() {
  const names = texts.usage;
  const seesOwners = isAdmin.value && hasTokens.value;
  const { cursor, ...given } = parameters();
  // The address has the texts as the API takes them, so `group_by` is not a list here.
  const filters = { group_by: seesOwners ? "owner,end_user" : "end_user", ...given };
  const { value, error } = usePoll(
    (signal) => {
      const query: object = { ...filters, limit: PAGE, ...(cursor && { cursor }) };
      return data(api.GET("/v1/usage", { params: { query }, signal })) as Promise<UsageList>;
    },
    REFRESH,
    route.value.query.toString(),
  );

  const download = async (): Promise<void> => {
    const query: object = { ...filters, format: "csv" };
    saveBlob(await data(api.GET("/v1/usage", { params: { query }, parseAs: "blob" })), "usage.csv");
  };

  return (
    <main class="page" id="content">
      <header class="page-head job-head">
        <div>
          <h1>{names.title}</h1>
          <span class="soft">{names.about}</span>
        </div>
        <Button icon="download" label={names.download} onClick={download} />
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <Choice
          label={names.groupBy}
          options={Object.entries(names.groups)}
          value={filters.group_by}
          onChange={(groups) => setFilters({ group_by: groups })}
        />
        {seesOwners && <TextFilter name="owner" />}
        <TextFilter name="end_user" />
        <DayFilter name="from" />
        <DayFilter name="to" />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value?.usage.length === 0 && <Empty>{names.empty}</Empty>}
      {value && value.usage.length > 0 && (
        <UsageTable
          rows={value.usage}
          groups={GROUPS.filter((group) => filters.group_by.split(",").includes(group))}
          isComplete={!cursor && !value.next_cursor}
        />
      )}
      <Pagination label={names.title} next={value?.next_cursor} />
    </main>
  );
}

function DayFilter({ name }: { name: "from" | "to" }) {
  return (
    <label class="row">
      {texts.usage[name]}
      <input
        type="date"
        value={parameters()[name] ?? ""}
        onChange={(event) => setFilters({ [name]: event.currentTarget.value })}
      />
    </label>
  );
}

interface UsageTableProps {
  rows: Usage[];
  groups: Group[];
  /** False if there are other pages. */
  isComplete: boolean;
}

function UsageTable({ rows, groups, isComplete }: UsageTableProps) {
  const names = texts.usage;
  const groupColumn = (group: Group, place: number): Column<Usage> => ({
    title: names.groups[group],
    class: "clip",
    show: (row) =>
      group === "end_user" && row.end_user ? (
        <EndUserLink name={row.end_user} />
      ) : (
        (row[group] ?? "–")
      ),
    ...(place === 0 && { footer: isComplete ? names.total : names.pageTotal }),
  });
  const sumColumn = (
    title: string,
    field: Exclude<keyof Usage, Group>,
    format: (value: number) => string,
  ): Column<Usage> => ({
    title,
    class: "number",
    show: (row) => format(row[field]),
    footer: format(rows.reduce((sum, row) => sum + row[field], 0)),
  });

  return (
    <Table
      label={names.title}
      rows={rows}
      keyOf={(row) => GROUPS.map((group) => row[group]).join()}
      columns={[
        ...groups.map(groupColumn),
        sumColumn(names.jobs, "jobs", amount),
        sumColumn(names.cpu, "cpu_ms", duration),
        sumColumn(names.session, "session_s", (seconds) =>
          seconds ? duration(seconds * 1000) : "–",
        ),
      ]}
    />
  );
}
