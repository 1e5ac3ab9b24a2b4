/** A directory of a session. The directories in it are read when they are opened. */
import { useState } from "preact/hooks";

import { api, data, type PathEntry, type Session } from "../api/client";
import { maySubmit } from "../api/session";
import { save } from "../api/transfers";
import { fullTime, size, visible } from "../format";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Icon } from "../ui/icons";
import { Menu } from "../ui/menu";
import { NEVER, usePoll, useRefresh } from "../ui/poll";
import { confirmIn } from "./actions";

/** Number of entries that are added at a time. */
const ENTRIES = 200;

export interface TreeProps {
  session: Session;
  /** The open directories are read again when this changes. */
  version: number;
  onChange: () => void;
}

export async function list(
  id: string,
  folder: string,
  wake: boolean,
  signal: AbortSignal | null = null,
): Promise<PathEntry[]> {
  const request = {
    params: { path: { id, path: folder.slice(1) }, query: { depth: 1, wake } },
    signal,
  };
  const { entries } = (await (folder === "/"
    ? data(api.GET("/v1/sessions/{id}/root", request))
    : data(api.GET("/v1/sessions/{id}/root/{path}", request)))) as { entries: PathEntry[] };
  return entries.sort((a, b) => Number(b.type === "folder") - Number(a.type === "folder"));
}

export function FileTree({ folder, ...tree }: TreeProps & { folder: string }) {
  const [shown, setShown] = useState(ENTRIES);
  // The tree of a parked session is shown only on request.
  const { value, error, refresh } = usePoll(
    (signal) => list(tree.session.id, folder, tree.session.state !== "live", signal),
    NEVER,
  );
  useRefresh(refresh, tree.version);
  if (error || !value?.length) {
    const names = texts.sessions.files;
    return <p class="note">{error?.message ?? (value ? names.empty : names.loading)}</p>;
  }
  return (
    <ul>
      {value.slice(0, shown).map((entry) => (
        <Entry key={`${entry.type} ${entry.path}`} entry={entry} {...tree} />
      ))}
      {value.length > shown && (
        <li>
          <Button
            kind="quiet"
            label={texts.sessions.more(value.length - shown)}
            onClick={() => setShown(shown + ENTRIES)}
          />
        </li>
      )}
    </ul>
  );
}

function Entry({ entry, ...tree }: TreeProps & { entry: PathEntry }) {
  const names = texts.sessions.files;
  const [isOpen, setOpen] = useState(false);
  const { session, onChange } = tree;
  const { id } = session;
  const path = entry.path.slice(1);
  const name = visible(path.slice(path.lastIndexOf("/") + 1));
  const isFolder = entry.type === "folder";
  const download = (): Promise<void> =>
    save(`v1/sessions/${id}/root/${encodeURIComponent(path)}`, { name, size: entry.size });
  const remove = async (): Promise<void> => {
    const title = isFolder ? names.removeFolder : names.removeFile;
    await confirmIn(session, { title, about: visible(entry.path), action: names.remove }, () =>
      data(api.DELETE("/v1/sessions/{id}/root/{path}", { params: { path: { id, path } } })),
    );
    onChange();
  };
  const about = `${entry.path}\n${entry.mode} ${entry.owner}:${entry.group}, ${fullTime(entry.modified_at)}`;
  return (
    <li>
      <div class="entry">
        {isFolder ? (
          <button
            type="button"
            class="name"
            title={about}
            aria-expanded={isOpen}
            onClick={() => setOpen(!isOpen)}
          >
            <Icon name={isOpen ? "down" : "right"} />
            {name}
          </button>
        ) : (
          <span class="name" title={about}>
            {name}
            {entry.target && <span class="soft"> → {visible(entry.target)}</span>}
          </span>
        )}
        {entry.type === "file" && <small class="soft">{size(entry.size / 1024)}</small>}
        <Menu
          label={names.actions(name)}
          items={[
            entry.type === "file" && { label: names.download, action: download },
            maySubmit.value && {
              label: names.remove,
              class: "remove",
              action: remove,
            },
          ]}
        />
      </div>
      {isOpen && <FileTree folder={entry.path} {...tree} />}
    </li>
  );
}
