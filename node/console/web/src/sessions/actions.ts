/** What users do with a session. */
import { api, data } from "../api/client";
import { go, href } from "../route";

/** Carries out an action, shows its error, and reads the session again. */
export type Act = (action: () => Promise<unknown>) => Promise<void>;

/** Copies a session as it was after a run or as it is now, and opens the copy. */
export async function copy(id: string, run: number | null): Promise<void> {
  const request = { params: { path: { id } }, body: { run } };
  const made = await data(api.POST("/v1/sessions/{id}/fork", request));
  go(href(`sessions/${made.id}`));
}
