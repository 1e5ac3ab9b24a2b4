/** The links of a session: host names that lead to other sessions. */
import { useState } from "preact/hooks";

import { api, data, type Session } from "../api/client";
import { UserError } from "../api/errors";
import { maySubmit } from "../api/session";
import { bind, formDraft } from "../drafts";
import { href } from "../route";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { confirmIn } from "./actions";

type Links = Session["links"];

/** Pattern of a session's ID. */
const ID = String.raw`\s*[0-9a-fA-F\-]{36}\s*`;

/** Changes the links that a session has now, because the page may not show the latest ones. */
async function changeLinks(id: string, edit: (links: Links) => Links): Promise<void> {
  const params = { path: { id } };
  const { links } = await data(api.GET("/v1/sessions/{id}", { params }));
  await data(api.PATCH("/v1/sessions/{id}", { params, body: { links: edit(links) } }));
}

export function SessionLinks({ session, onChange }: { session: Session; onChange: () => void }) {
  const names = texts.sessions.links;
  const [isAdding, setAdding] = useState(false);
  const draft = formDraft(`link.${session.id}`, { name: "", target: "" });
  // Nodes of the previous release send none.
  const links = Object.entries(session.links ?? {});

  const add = async (): Promise<void> => {
    const name = draft.value.name.trim().toLowerCase();
    const target = draft.value.target.trim();
    await changeLinks(session.id, (present) => {
      if (Object.hasOwn(present, name)) {
        throw new UserError(names.exists(name));
      }
      return { ...present, [name]: target };
    });
    onChange();
  };
  const remove = async (removed: string): Promise<void> => {
    await confirmIn(session, { ...names.remove, title: names.remove.title(removed) }, () =>
      changeLinks(session.id, (present) =>
        Object.fromEntries(Object.entries(present).filter(([name]) => name !== removed)),
      ),
    );
    onChange();
  };

  return (
    <section class="panel session-links" aria-label={names.title}>
      <header>
        <h2 class="grow">{names.title}</h2>
        {maySubmit.value && <Button label={names.add.open} onClick={() => setAdding(true)} />}
      </header>
      {links.length === 0 && <p class="note">{names.empty}</p>}
      <ul>
        {links.map(([name, target]) => (
          <li key={name}>
            <div class="grow">
              <p class="code">{name}</p>
              <small>
                <a href={href(`sessions/${target}`)}>{target}</a>
              </small>
            </div>
            {maySubmit.value && (
              <Button
                kind="quiet"
                icon="close"
                short
                label={names.remove.open(name)}
                onClick={() => remove(name)}
              />
            )}
          </li>
        ))}
      </ul>
      {isAdding && (
        <FormDialog {...names.add} draft={draft} onConfirm={add} onClose={() => setAdding(false)}>
          <Field label={names.name}>
            {(field) => <input {...field} {...bind(draft, "name")} required />}
          </Field>
          <Field label={names.target}>
            {(field) => <input {...field} {...bind(draft, "target")} required pattern={ID} />}
          </Field>
        </FormDialog>
      )}
    </section>
  );
}
