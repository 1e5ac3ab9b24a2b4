/** The files of a session. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { maySubmit } from "../api/session";
import { save, upload } from "../api/transfers";
import { randomKey } from "../run/execution";
import { texts } from "../texts";
import { Button, Select } from "../ui/controls";
import { FileTree, type TreeProps } from "./FileTree";

const HOME = "/home/user";

export function SessionFiles(tree: TreeProps) {
  const { session: id, act } = tree;
  const names = texts.sessions.files;
  const [top, setTop] = useState<string>(HOME);
  const add = async (chosen: File[]): Promise<void> => {
    const stored = [];
    for (const file of chosen) {
      const found = await upload(file);
      if (found) {
        stored.push({ name: file.name, sha256: found.sha256 });
      }
    }
    if (stored.length > 0) {
      const params = { path: { id }, header: { "Idempotency-Key": randomKey() } };
      await data(api.POST("/v1/sessions/{id}/runs", { params, body: { files: stored } }));
    }
  };
  const saveAll = async (): Promise<void> => {
    const { files } = await data(api.GET("/v1/sessions/{id}/files", { params: { path: { id } } }));
    const all = files.reduce((sum, file) => sum + file.size, 0);
    void save(`v1/sessions/${id}/archive`, { name: `${id}.tar`, size: all });
  };
  return (
    <section class="panel session-files" aria-label={names.title}>
      <header>
        <h2 class="grow">{names.title}</h2>
        {top === HOME && (
          <Button
            kind="quiet"
            icon="download"
            label={names.all}
            short
            onClick={() => void act(saveAll)}
          />
        )}
        {top === HOME && maySubmit.value && (
          <label class="button">
            {names.upload}
            <input
              type="file"
              class="unseen"
              multiple
              onChange={({ currentTarget: input }) => {
                const chosen = [...(input.files ?? [])];
                void act(() => add(chosen));
                // The same file can be chosen again.
                input.value = "";
              }}
            />
          </label>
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
      <FileTree key={top} folder={top} {...tree} />
    </section>
  );
}
