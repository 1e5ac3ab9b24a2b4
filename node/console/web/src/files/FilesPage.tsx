/** The stored files, with uploads and downloads. */
import { useState } from "preact/hooks";

import { api, data, type StoredFile } from "../api/client";
import { isAdmin, maySubmit } from "../api/session";
import { download, upload } from "../api/transfers";
import { ago, ahead, fullTime, size } from "../format";
import { texts } from "../texts";
import { Button, copyText } from "../ui/controls";
import { Question } from "../ui/dialog";
import { Icon } from "../ui/icons";
import { Popup } from "../ui/menu";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { names, setName } from "./names";

const REFRESH = 20_000;
/** Number of files in one answer of the API. */
const PAGE = 500;
/** Number of files that are read. */
const MOST = 5_000;
/** Number of rows that are added at a time. */
const ROWS = 100;

interface Files {
  /** The files, the latest first. */
  files: StoredFile[];
  /** True if there are more than were read. */
  isPart: boolean;
}

async function readFiles(signal: AbortSignal): Promise<Files> {
  const files: StoredFile[] = [];
  let cursor: string | null = null;
  do {
    const query = { limit: PAGE, ...(cursor !== null && { cursor }) };
    const page: { files: StoredFile[]; next_cursor: string | null } = await data(
      api.GET("/v1/files", { params: { query }, signal }),
    );
    files.push(...page.files);
    cursor = page.next_cursor;
  } while (cursor !== null && files.length < MOST);
  files.sort((one, other) => other.created_at.localeCompare(one.created_at));
  return { files, isPart: cursor !== null };
}

const shortHash = (sha256: string): string => sha256.slice(0, 12);
const nameOf = ({ sha256 }: StoredFile): string => names.value.get(sha256) ?? shortHash(sha256);

export function FilesPage() {
  const { value, error, refresh } = usePoll(readFiles, REFRESH);
  const [search, setSearch] = useState("");
  const [removing, remove] = useState<StoredFile>();
  const words = search.trim().toLowerCase();
  const found = value?.files.filter(
    (file) => nameOf(file).toLowerCase().includes(words) || file.sha256.startsWith(words),
  );
  const store = async (chosen: File[]): Promise<void> => {
    for (const file of chosen) {
      const stored = await upload(file);
      if (stored) {
        setName(stored.sha256, file.name);
        refresh();
      }
    }
  };
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1>{texts.storage.title}</h1>
        <span class="grow" />
        {maySubmit.value && (
          <label class="button primary">
            {texts.storage.upload}
            <input
              type="file"
              class="unseen"
              multiple
              onChange={({ currentTarget: input }) => {
                void store([...(input.files ?? [])]);
                // The same file can be chosen again.
                input.value = "";
              }}
            />
          </label>
        )}
      </header>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value && value.files.length > 0 && (
        <search class="filters">
          <input
            type="search"
            class="file-filter"
            aria-label={texts.storage.search}
            placeholder={texts.storage.search}
            value={search}
            onInput={(event) => setSearch(event.currentTarget.value)}
          />
        </search>
      )}
      {value?.isPart && <p class="warning">{texts.storage.part(MOST)}</p>}
      {found && found.length > 0 && <FileTable key={words} files={found} onRemove={remove} />}
      {found?.length === 0 && (
        <Empty>{words ? texts.storage.emptySearch : <p>{texts.storage.empty}</p>}</Empty>
      )}
      {removing && (
        <Question
          title={texts.storage.remove.title(nameOf(removing))}
          about={isAdmin.value ? texts.storage.remove.aboutAll : texts.storage.remove.about}
          action={texts.storage.remove.action}
          isDangerous
          onConfirm={async () => {
            const params = { path: { sha256: removing.sha256 } };
            await data(api.DELETE("/v1/files/{sha256}", { params }));
            refresh();
          }}
          onClose={() => remove(undefined)}
        />
      )}
    </main>
  );
}

interface FileTableProps {
  files: StoredFile[];
  onRemove: (file: StoredFile) => void;
}

function FileTable({ files, onRemove }: FileTableProps) {
  const columns = texts.storage.columns;
  const [rows, setRows] = useState(ROWS);
  const now = Date.now();
  const hasOwners = isAdmin.value && files.some(({ owner }) => owner);
  return (
    <>
      <Table
        label={texts.storage.title}
        class="stored"
        rows={files.slice(0, rows)}
        keyOf={({ sha256, owner }) => `${sha256} ${owner}`}
        columns={[
          {
            title: columns.file,
            class: "clip",
            show: (file) =>
              names.value.has(file.sha256) ? (
                <span title={nameOf(file)}>{nameOf(file)}</span>
              ) : (
                <span class="code">{shortHash(file.sha256)}</span>
              ),
          },
          {
            title: columns.sha256,
            class: "wide",
            show: ({ sha256 }) => (
              <span class="code soft" title={sha256}>
                {shortHash(sha256)}
              </span>
            ),
          },
          { title: columns.size, class: "number", show: (file) => size(file.size / 1024) },
          hasOwners && {
            title: columns.owner,
            class: "owner wide",
            show: ({ owner }) => <span title={owner ?? ""}>{owner}</span>,
          },
          {
            title: columns.created,
            class: "number wide",
            show: ({ created_at: at }) => <span title={fullTime(at)}>{ago(at, now)}</span>,
          },
          {
            title: columns.expires,
            class: "number wide",
            show: ({ expires_at: at, needed_by: users }) =>
              users.length > 0 ? (
                <span title={[...new Set(users.map(({ kind, id }) => `${kind} ${id}`))].join("\n")}>
                  {texts.storage.needed}
                </span>
              ) : (
                <span title={fullTime(at)}>{ahead(at, now)}</span>
              ),
          },
          {
            title: <span class="unseen">{columns.actions}</span>,
            class: "actions",
            show: (file) => <Actions file={file} onRemove={() => onRemove(file)} />,
          },
        ]}
      />
      {files.length > rows && (
        <nav class="row pages" aria-label={texts.storage.title}>
          <span class="soft">{texts.storage.shown(rows, files.length)}</span>
          <Button label={texts.storage.more} onClick={() => setRows(rows + ROWS)} />
        </nav>
      )}
    </>
  );
}

function Actions({ file, onRemove }: { file: StoredFile; onRemove: () => void }) {
  const name = nameOf(file);
  const actions: [string, string, () => void][] = [
    ["download", texts.storage.download, () => void download(file, name)],
    ["copy", texts.storage.copy, () => void copyText(file.sha256)],
  ];
  if (maySubmit.value) {
    actions.push(["remove", texts.storage.remove.action, onRemove]);
  }
  return (
    <Popup
      class="button quiet short"
      label={texts.storage.actions(name)}
      button={<Icon name="more" />}
    >
      {(close) => (
        <div class="menu">
          {actions.map(([key, label, act]) => (
            <button
              type="button"
              class={key}
              key={key}
              onClick={() => {
                close();
                act();
              }}
            >
              {label}
            </button>
          ))}
        </div>
      )}
    </Popup>
  );
}
