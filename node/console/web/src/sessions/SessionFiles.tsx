/** The files of a session. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { maySubmit } from "../api/session";
import { save, upload } from "../api/transfers";
import { texts } from "../texts";
import { Button, FileButton, Select } from "../ui/controls";
import { useRefresh } from "../ui/poll";
import { confirmIn } from "./actions";
import { FileTree, list, type TreeProps } from "./FileTree";

const HOME = "/home/user";

export function SessionFiles(tree: TreeProps) {
  const { session, onChange } = tree;
  const { id, state } = session;
  const params = { path: { id } };
  const names = texts.sessions.files;
  const [top, setTop] = useState<string>(HOME);
  // Listing the files restores a parked session, and its time is billed.
  const [isWanted, setWanted] = useState(false);
  useRefresh(() => setWanted(false), state);

  const add = async (chosen: File[]): Promise<void> => {
    const present = (await list(id, HOME, true)).map(({ path }) => path);
    const taken = chosen
      .map(({ name }) => name)
      .filter((name) => present.includes(`${HOME}/${name}`));
    if (taken.length > 0) {
      await confirmIn(session, names.replace(taken));
    }

    const store = async (file: File) => ({ name: file.name, sha256: (await upload(file)).sha256 });
    const files = await Promise.all(chosen.map(store));
    await data(api.POST("/v1/sessions/{id}/runs", { params, body: { files } }));
    onChange();
  };
  const saveAll = async (): Promise<void> => {
    const { files } = await data(api.GET("/v1/sessions/{id}/files", { params }));
    const size = files.reduce((sum, file) => sum + file.size, 0);
    await save(`v1/sessions/${id}/archive`, { name: `${id}.tar`, size });
  };

  return (
    <section class="panel session-files" aria-label={names.title}>
      <header>
        <h2 class="grow">{names.title}</h2>
        {top === HOME && (
          <Button kind="quiet" icon="download" label={names.all} short onClick={saveAll} />
        )}
        {top === HOME && maySubmit.value && (
          <FileButton label={names.upload} multiple onChoose={add} />
        )}
        <Select
          label={names.top}
          value={top}
          options={[
            [HOME, names.home],
            ["/", "/"],
          ]}
          onChange={setTop}
        />
      </header>
      {state === "live" || isWanted ? (
        <FileTree key={top} folder={top} {...tree} />
      ) : (
        <p class="note row">
          <span class="grow">{names.parked}</span>
          <Button label={names.show} onClick={() => setWanted(true)} />
        </p>
      )}
    </section>
  );
}
