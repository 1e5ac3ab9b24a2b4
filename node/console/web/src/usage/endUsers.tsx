/** End users in lists: their column, and the deletion of their data. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { hasTokens, isAdmin, mayManage, rights } from "../api/session";
import { href, route } from "../route";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Question } from "../ui/dialog";
import { parameters } from "../ui/filters";
import type { Column } from "../ui/Table";

interface Row {
  owner?: string | null;
  end_user?: string | null;
}

/** A name that filters the current list. */
export function EndUserLink({ name }: { name: string }) {
  const filters = { ...parameters(), cursor: "", end_user: name };
  return (
    <a class="above-cover" href={href(route.value.path[0] ?? "jobs", filters)} title={name}>
      {name}
    </a>
  );
}

/** Returns the column of end users, or false if no row has one. */
export function endUserColumn<T extends Row>(rows: T[]): Column<T> | false {
  return (
    rows.some((row) => row.end_user) && {
      title: texts.jobs.end_user,
      class: "clip",
      show: (row) => row.end_user && <EndUserLink name={row.end_user} />,
    }
  );
}

/** Returns the owner of the listed rows. If they have several, an admin has to name one. */
function suggestedOwner(rows: Row[]): string {
  const [first, ...others] = new Set(rows.map(({ owner }) => owner));
  if (others.length > 0) {
    return "";
  }
  return first ?? parameters()["owner"] ?? rights.value?.name ?? "";
}

/** Offers to delete the end user by which the list is filtered. */
export function DeleteEndUser({ rows, onDeleted }: { rows: Row[]; onDeleted: () => void }) {
  const names = texts.endUsers.remove;
  const name = parameters()["end_user"];
  const [isAsking, setAsking] = useState(false);
  const [owner, setOwner] = useState("");
  const [report, setReport] = useState("");
  if (!name || !mayManage.value) {
    return null;
  }

  const ask = (): void => {
    setOwner(isAdmin.value ? suggestedOwner(rows) : (rights.value?.name ?? ""));
    setAsking(true);
  };
  const remove = async (): Promise<void> => {
    const params = { path: { name }, query: isAdmin.value && hasTokens.value ? { owner } : {} };
    const { jobs, grades, sessions } = await data(api.DELETE("/v1/end-users/{name}", { params }));
    setReport(names.done(jobs, grades, sessions));
    onDeleted();
  };
  return (
    <>
      <span role="status">{report}</span>
      <Button kind="danger" label={names.open} onClick={ask} />
      {isAsking && (
        <Question
          title={names.title(name)}
          about={names.about}
          action={names.action}
          isDangerous
          onConfirm={remove}
          onClose={() => setAsking(false)}
        >
          {hasTokens.value && (
            <Field label={texts.jobs.owner} hint={names.ownerHint}>
              {(attributes) => (
                <input
                  {...attributes}
                  value={owner}
                  required
                  readOnly={!isAdmin.value}
                  onInput={(event) => setOwner(event.currentTarget.value)}
                />
              )}
            </Field>
          )}
        </Question>
      )}
    </>
  );
}
