import { api, data, type Token } from "../api/client";
import { UserError } from "../api/errors";
import { bind, formDraft, type Draft } from "../drafts";
import { texts } from "../texts";
import { Checkbox, Field, SelectField } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { inDays, LIMITS, SCOPES } from "./token";

const ROLES = ["read", "submit", "admin"] as const;
const LIFETIMES = [["", texts.tokens.never], ...[1, 7, 30, 90, 365].map(inDays)] as const;
/** Prefix of the fields with the limits for each end user. */
const END_USER = "end_user_limits.";

/** The limits have further fields. `scopes` has spaces between them. */
type Form = Record<"name" | "description" | "role" | "lifetime" | "scopes", string> &
  Record<string, string>;

const EMPTY: Form = {
  name: "",
  description: "",
  role: "submit",
  lifetime: "",
  scopes: SCOPES.join(" "),
  ...Object.fromEntries(LIMITS.flatMap((name) => [name, END_USER + name]).map((key) => [key, ""])),
};

function limitsOf(form: Form, prefix = ""): Token["end_user_limits"] {
  const given = LIMITS.filter((limit) => form[prefix + limit]);
  return Object.fromEntries(given.map((limit) => [limit, Number(form[prefix + limit])]));
}

export function CreateDialog(props: { onCreated: (token: Token) => void; onClose: () => void }) {
  const { onCreated, onClose } = props;
  const names = texts.tokens;
  const draft = formDraft("new-token", EMPTY);
  const form = draft.value;
  const scopes = SCOPES.filter((scope) => form.scopes.split(" ").includes(scope));

  const create = async (): Promise<void> => {
    if (scopes.length === 0) {
      throw new UserError(names.noScope);
    }
    const body = {
      name: form.name.trim(),
      description: form.description.trim() || null,
      role: form.role as Token["role"],
      ...(scopes.length < SCOPES.length && { scopes }),
      ...(form.lifetime && { expires_in_s: Number(form.lifetime) }),
      ...limitsOf(form),
      end_user_limits: limitsOf(form, END_USER),
    };
    onCreated(await data(api.POST("/v1/tokens", { body })));
  };

  return (
    <FormDialog {...names.create} draft={draft} onConfirm={create} onClose={onClose}>
      <div class="fields">
        <Field label={texts.jobs.owner}>
          {(attributes) => (
            <input {...attributes} {...bind(draft, "name")} autocomplete="off" required autofocus />
          )}
        </Field>
        <Field label={names.description}>
          {(attributes) => (
            <input {...attributes} {...bind(draft, "description")} autocomplete="off" />
          )}
        </Field>
        <SelectField
          label={names.role}
          value={form.role}
          options={ROLES.map((name) => [name, names.roles[name]] as const)}
          onChange={(role) => draft.change({ role })}
        />
        <SelectField
          label={names.expires}
          value={form.lifetime}
          options={LIFETIMES}
          onChange={(lifetime) => draft.change({ lifetime })}
        />
      </div>
      <fieldset class="token-scopes">
        <legend>{names.scopes}</legend>
        {SCOPES.map((scope) => (
          <Checkbox
            key={scope}
            label={names.scopeNames[scope]}
            isChecked={scopes.includes(scope)}
            onChange={(is) => {
              const chosen = SCOPES.filter((own) => (own === scope ? is : scopes.includes(own)));
              draft.change({ scopes: chosen.join(" ") });
            }}
          />
        ))}
      </fieldset>
      <details class="token-limits">
        <summary>{names.limits.title}</summary>
        {LIMITS.map((limit) => (
          <div class="fields" key={limit}>
            <LimitField draft={draft} name={limit} label={names.limits[limit]} />
            <LimitField
              draft={draft}
              name={END_USER + limit}
              label={names.limits.perEndUser(names.limits[limit])}
            />
          </div>
        ))}
      </details>
    </FormDialog>
  );
}

function LimitField({ draft, name, label }: { draft: Draft<Form>; name: string; label: string }) {
  return (
    <Field label={label}>
      {(attributes) => <input {...attributes} {...bind(draft, name)} type="number" min="1" />}
    </Field>
  );
}
