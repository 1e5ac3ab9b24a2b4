/** What users do with a session. */
import { api, data, type Session } from "../api/client";
import { ApiError, UserError } from "../api/errors";
import { go, href } from "../route";
import { texts } from "../texts";
import { confirmLoss, type Question } from "../ui/write";

/** Time for each run, in milliseconds. Users can stop a run. */
const TIME = 20_000;
/** Query of a read that neither restores a session nor counts as its use. */
export const LOOK = { wake: false };
/** Command that does nothing. Its run saves the files as they are. */
export const SAVE = ": save the files";

/** Creates a session with this time for each run, or the most that is allowed, and opens it. */
export async function create(
  settings: { language: string; environment?: string },
  limits: Record<string, number> = { cpu_ms: TIME, wall_ms: TIME },
): Promise<void> {
  try {
    const { id } = await data(api.POST("/v1/sessions", { body: { ...settings, limits } }));
    go(href(`sessions/${id}`));
  } catch (error) {
    const { field = "", limit } = (error instanceof ApiError && error.problem) || {};
    const name = field.replace("limits.", "");
    const { [name]: asked, ...others } = limits;
    if (asked === undefined || (limit !== undefined && limit >= asked)) {
      throw error;
    }
    // A temporary token can forbid to set a limit at all.
    await create(settings, limit ? { ...others, [name]: limit } : others);
  }
}

/** Copies a session as it was after a run or as it is now, and opens the copy. */
export async function copy(id: string, run: number | null): Promise<void> {
  const request = { params: { path: { id } }, body: { run } };
  const made = await data(api.POST("/v1/sessions/{id}/fork", request));
  go(href(`sessions/${made.id}`));
}

/** Asks before a write that replaces or deletes something in a session. */
export function confirmIn(session: Session, question: Question, write?: () => Promise<unknown>) {
  return confirmLoss({ ...question, owner: session.owner, endUser: session.end_user }, write);
}

/** Returns to the state after a run. What processes have written since the last one is saved first. */
export async function rewind(session: Session, to: number): Promise<void> {
  const params = { path: { id: session.id } };
  let isWarned = false;
  await confirmIn(session, texts.sessions.rewinding(to), async () => {
    const { processes } = await data(api.GET("/v1/sessions/{id}/processes", { params }));
    if (processes.length > 0 && !isWarned) {
      // The time keeps it from repeating an earlier save whose response was lost.
      const body = { command: SAVE, env: { SAVED_AT: String(Date.now()) } };
      const saved = await data(api.POST("/v1/sessions/{id}/runs", { params, body }));
      if (saved.not_saved || saved.verdict !== "accepted") {
        isWarned = true;
        throw new UserError(texts.sessions.unsaved(saved.not_saved ?? saved.message ?? ""));
      }
    }
    await data(api.POST("/v1/sessions/{id}/rewind", { params, body: { to } }));
  });
}
