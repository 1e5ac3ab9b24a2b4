/** End users in lists: their column, and the deletion of their data. */
import { useId, useState } from "preact/hooks";

import { api, data } from "../api/client";
import { UserError } from "../api/errors";
import { hasTokens, isAdmin, mayManage, rights } from "../api/session";
import { bind, formDraft } from "../drafts";
import { href, route } from "../route";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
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

/** Offers to delete the end user by which the list is filtered. */
export function DeleteEndUser({ rows, onDeleted }: { rows: Row[]; onDeleted: () => void }) {
  const names = texts.endUsers.remove;
  const name = parameters()["end_user"];
  const [isAsking, setAsking] = useState(false);
  const [report, setReport] = useState("");
  const list = useId();
  if (!name || !mayManage.value) {
    return null;
  }

  // An admin names the owner, because each can have an end user of this name.
  const choosesOwner = isAdmin.value && hasTokens.value;
  const draft = formDraft(`end-user.${name}`, { owner: "" });
  const owner = choosesOwner ? draft.value.owner.trim() : rights.value?.name;
  const remove = async (): Promise<void> => {
    const params = { path: { name }, query: choosesOwner ? { owner: owner ?? "" } : {} };
    const { jobs, grades, sessions } = await data(api.DELETE("/v1/end-users/{name}", { params }));
    onDeleted();
    if (jobs + grades + sessions === 0) {
      throw new UserError(names.nothing(name, owner));
    }
    setReport(names.done(jobs, grades, sessions));
  };

  return (
    <>
      <span role="status">{report}</span>
      <Button kind="danger" label={names.open} onClick={() => setAsking(true)} />
      {isAsking && (
        <FormDialog
          title={names.title(name)}
          about={names.about}
          action={names.action}
          isDangerous
          draft={draft}
          onConfirm={remove}
          onClose={() => setAsking(false)}
        >
          {!choosesOwner && owner && <strong>{texts.writes.owner(owner)}</strong>}
          {choosesOwner && (
            <Field label={texts.jobs.owner} hint={names.ownerHint(ownersOf(rows))}>
              {(attributes) => (
                <input {...attributes} {...bind(draft, "owner")} list={list} required autofocus />
              )}
            </Field>
          )}
          <datalist id={list}>
            {ownersOf(rows).map((own) => (
              <option key={own} value={own} />
            ))}
          </datalist>
        </FormDialog>
      )}
    </>
  );
}

function ownersOf(rows: Row[]): string[] {
  return [...new Set(rows.flatMap(({ owner }) => owner || []))];
}
