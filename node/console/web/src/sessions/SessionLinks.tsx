/** The links of a session: host names that lead to other sessions. */
import { useState } from "preact/hooks";

import { api, data, type Session } from "../api/client";
import { maySubmit } from "../api/session";
import { href } from "../route";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Question } from "../ui/dialog";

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
  const [removed, setRemoved] = useState<string>();
  // Nodes of the previous release send none.
  const links = Object.entries(session.links ?? {});

  const add = async (fields: FormData): Promise<void> => {
    const text = (field: string): string => (fields.get(field) as string).trim();
    const name = text("name").toLowerCase();
    await changeLinks(session.id, (present) => {
      if (Object.hasOwn(present, name)) {
        throw new Error(names.exists(name));
      }
      return { ...present, [name]: text("target") };
    });
    onChange();
  };
  const remove = async (): Promise<void> => {
    await changeLinks(session.id, (present) =>
      Object.fromEntries(Object.entries(present).filter(([name]) => name !== removed)),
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
                onClick={() => setRemoved(name)}
              />
            )}
          </li>
        ))}
      </ul>
      {isAdding && (
        <Question {...names.add} onConfirm={add} onClose={() => setAdding(false)}>
          <Field label={names.name}>{(field) => <input {...field} name="name" required />}</Field>
          <Field label={names.target}>
            {(field) => <input {...field} name="target" required pattern={ID} />}
          </Field>
        </Question>
      )}
      {removed !== undefined && (
        <Question
          title={names.remove.title(removed)}
          about={names.remove.about}
          action={names.remove.action}
          isDangerous
          onConfirm={remove}
          onClose={() => setRemoved(undefined)}
        />
      )}
    </section>
  );
}
