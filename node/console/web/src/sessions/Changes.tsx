/** The paths that differ between two runs. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { size, visible } from "../format";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { NEVER, usePoll } from "../ui/poll";
import { Loading } from "../ui/status";
import { Table } from "../ui/Table";

/** Number of paths that are added at a time. */
const PATHS = 200;

interface ChangesProps {
  session: string;
  run: number;
  onClose: () => void;
}

export function Changes({ session: id, run: to, onClose }: ChangesProps) {
  const names = texts.sessions.changes;
  const [from, setFrom] = useState("");
  const [shown, setShown] = useState(PATHS);
  const { value, error } = usePoll(
    (signal) => {
      const query = { to, ...(from && { from: Number(from) }) };
      return data(api.GET("/v1/sessions/{id}/diff", { params: { path: { id }, query }, signal }));
    },
    NEVER,
    from,
  );
  const changes = error ? [] : (value?.changes ?? []);
  return (
    <Dialog title={names.title(to)} onClose={onClose}>
      <Field
        label={names.from}
        hint={!from && typeof value?.from === "number" ? names.instead(value.from) : ""}
        error={error?.message}
      >
        {(attributes) => (
          <input
            {...attributes}
            type="number"
            min={0}
            value={from}
            onInput={(event) => setFrom(event.currentTarget.value)}
          />
        )}
      </Field>
      {!error && changes.length === 0 && (value ? <p class="soft">{names.empty}</p> : <Loading />)}
      {changes.length > 0 && (
        <Table
          label={names.paths}
          class="session-changes"
          rows={changes.slice(0, shown)}
          keyOf={({ change, path }) => `${change} ${path}`}
          columns={[
            {
              title: names.path,
              show: ({ path, type }) => visible(path) + (type === "folder" ? "/" : ""),
            },
            { title: names.change, show: ({ change }) => names.kinds[change] },
            { title: names.mode, class: "number wide", show: ({ mode }) => mode },
            {
              title: names.size,
              class: "number wide",
              show: (path) => path.type === "file" && size(path.size / 1024),
            },
          ]}
        />
      )}
      {changes.length > shown && (
        <Button
          label={texts.sessions.more(changes.length - shown)}
          onClick={() => setShown(shown + PATHS)}
        />
      )}
    </Dialog>
  );
}
