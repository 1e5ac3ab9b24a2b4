/** The stored files, with uploads and downloads. */
import { useState } from "preact/hooks";

import { api, data, type StoredFile } from "../api/client";
import { isAdmin, maySubmit } from "../api/session";
import { download, upload } from "../api/transfers";
import { ago, ahead, fullTime, size } from "../format";
import { texts } from "../texts";
import { Button, copyText, FileButton } from "../ui/controls";
import { Menu } from "../ui/menu";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { confirmLoss } from "../ui/write";
import { MOST, readFiles } from "./list";
import { nameOf, names, shortHash } from "./names";

const REFRESH = 20_000;
/** Number of rows that are added at a time. */
const ROWS = 100;

const usersOf = (users: StoredFile["needed_by"]): string =>
  [...new Set(users.map(({ kind, id }) => `${kind} ${id}`))].join(", ");

export function FilesPage() {
  const { value, error, refresh } = usePoll(readFiles, REFRESH);
  const [search, setSearch] = useState("");
  const words = search.trim().toLowerCase();
  const found = value?.files.filter(
    (file) => nameOf(file.sha256).toLowerCase().includes(words) || file.sha256.startsWith(words),
  );
  const store = async (chosen: File[]): Promise<void> => {
    await Promise.all(chosen.map((file) => upload(file).then(refresh)));
  };
  const remove = async ({ sha256, owner, needed_by: users }: StoredFile): Promise<void> => {
    const { title, about, aboutAll, action } = texts.storage.remove;
    const use = users.length > 0 ? `${texts.storage.usedBy(usersOf(users))} ` : "";
    const question = {
      title: title(nameOf(sha256)),
      about: use + (isAdmin.value ? aboutAll : about),
    };
    await confirmLoss({ ...question, action, owner }, () =>
      data(api.DELETE("/v1/files/{sha256}", { params: { path: { sha256 } } })),
    );
    refresh();
  };
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1>{texts.storage.title}</h1>
        <span class="grow" />
        {maySubmit.value && (
          <FileButton kind="primary" label={texts.storage.upload} multiple onChoose={store} />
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
    </main>
  );
}

interface FileTableProps {
  files: StoredFile[];
  onRemove: (file: StoredFile) => unknown;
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
                <span title={nameOf(file.sha256)}>{nameOf(file.sha256)}</span>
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
                <span title={usersOf(users)}>{texts.storage.needed}</span>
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

function Actions({ file, onRemove }: { file: StoredFile; onRemove: () => unknown }) {
  const name = nameOf(file.sha256);
  const labels = texts.storage;
  return (
    <Menu
      label={labels.actions(name)}
      items={[
        { label: labels.download, action: () => download(file, name) },
        { label: labels.copy, action: () => copyText(file.sha256) },
        maySubmit.value && { label: labels.remove.action, class: "remove", action: onRemove },
      ]}
    />
  );
}
