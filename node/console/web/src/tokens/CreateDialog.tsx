import { useState } from "preact/hooks";

import { api, data, type Token } from "../api/client";
import { texts } from "../texts";
import { Field, SelectField } from "../ui/controls";
import { Question } from "../ui/dialog";
import { inDays, LIMITS, SCOPES } from "./token";

const ROLES = ["read", "submit", "admin"] as const;
const LIFETIMES = [["", texts.tokens.never], ...[1, 7, 30, 90, 365].map(inDays)] as const;
/** Prefix of the fields with the limits for each end user. */
const END_USER = "end_user_limits.";

function limitsOf(fields: FormData, prefix = ""): Token["end_user_limits"] {
  const given = LIMITS.filter((limit) => fields.get(prefix + limit));
  return Object.fromEntries(given.map((limit) => [limit, Number(fields.get(prefix + limit))]));
}

export function CreateDialog(props: { onCreated: (token: Token) => void; onClose: () => void }) {
  const { onCreated, onClose } = props;
  const names = texts.tokens;
  const [role, setRole] = useState<Token["role"]>("submit");
  const [lifetime, setLifetime] = useState("");

  const create = async (fields: FormData): Promise<void> => {
    const scopes = SCOPES.filter((scope) => fields.has(scope));
    const body = {
      name: String(fields.get("name")).trim(),
      description: String(fields.get("description")).trim() || null,
      role,
      ...(scopes.length < SCOPES.length && { scopes }),
      ...(lifetime && { expires_in_s: Number(lifetime) }),
      ...limitsOf(fields),
      end_user_limits: limitsOf(fields, END_USER),
    };
    onCreated(await data(api.POST("/v1/tokens", { body })));
  };

  return (
    <Question {...names.create} onConfirm={create} onClose={onClose}>
      <div class="fields">
        <Field label={texts.jobs.owner}>
          {(attributes) => (
            <input {...attributes} name="name" autocomplete="off" required autofocus />
          )}
        </Field>
        <Field label={names.description}>
          {(attributes) => <input {...attributes} name="description" autocomplete="off" />}
        </Field>
        <SelectField
          label={names.role}
          value={role}
          options={ROLES.map((name) => [name, names.roles[name]] as const)}
          onChange={setRole}
        />
        <SelectField
          label={names.expires}
          value={lifetime}
          options={LIFETIMES}
          onChange={setLifetime}
        />
      </div>
      <fieldset class="token-scopes">
        <legend>{names.scopes}</legend>
        {SCOPES.map((scope) => (
          <label class="row" key={scope}>
            <input type="checkbox" name={scope} defaultChecked />
            {names.scopeNames[scope]}
          </label>
        ))}
      </fieldset>
      <details class="token-limits">
        <summary>{names.limits.title}</summary>
        {LIMITS.map((limit) => (
          <div class="fields" key={limit}>
            <LimitField name={limit} label={names.limits[limit]} />
            <LimitField
              name={END_USER + limit}
              label={names.limits.perEndUser(names.limits[limit])}
            />
          </div>
        ))}
      </details>
    </Question>
  );
}

function LimitField({ name, label }: { name: string; label: string }) {
  return (
    <Field label={label}>
      {(attributes) => <input {...attributes} name={name} type="number" min="1" />}
    </Field>
  );
}
