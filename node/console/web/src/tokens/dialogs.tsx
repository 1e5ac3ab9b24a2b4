/** Dialogs about one token. */
import { api, data, type Token } from "../api/client";
import { isTemporary } from "../api/connection";
import { ApiError } from "../api/errors";
import { replaceToken } from "../api/session";
import { formDraft } from "../drafts";
import { fullTime } from "../format";
import { texts } from "../texts";
import { Button, CopyButton, SelectField } from "../ui/controls";
import { Dialog, FormDialog } from "../ui/dialog";
import { confirmLoss } from "../ui/write";
import { inDays, isCurrent, LIMITS, scopesOf } from "./token";

const HOUR = "3600";

interface TokenProps {
  token: Token;
  onClose: () => void;
}

export function SecretDialog({ token, onClose }: TokenProps) {
  const names = texts.tokens.secret;
  return (
    <Dialog title={names.title(token.name)} isSticky onClose={onClose}>
      <p>{names.about}</p>
      <pre class="output command" tabIndex={0} role="group" aria-label={names.label}>
        {token.token}
      </pre>
      <footer>
        <CopyButton text={token.token ?? ""} />
        <Button kind="primary" label={names.done} onClick={onClose} />
      </footer>
    </Dialog>
  );
}

export function RotateDialog(props: TokenProps & { onCreated: (token: Token) => void }) {
  const { token, onCreated, onClose } = props;
  const names = texts.tokens.rotate;
  const draft = formDraft(`rotate.${token.id}`, { grace: HOUR });
  const { grace } = draft.value;
  const { expires_at: expiry } = token;
  const endsEarlier = expiry && Date.parse(expiry) < Date.now() + Number(grace) * 1000;

  const request = { params: { path: { id: token.id } }, body: { grace_s: Number(grace) } };
  const rotate = async (): Promise<void> => {
    const rotation = data(api.POST("/v1/tokens/{id}/rotate", request));
    if (isCurrent(token)) {
      await replaceToken(
        rotation,
        (error) => error instanceof ApiError && !isTemporary(error.status),
      );
    }
    onCreated(await rotation);
  };

  return (
    <FormDialog
      title={names.title(token.id, token.name)}
      about={names.about}
      action={names.action}
      draft={draft}
      onConfirm={rotate}
      onClose={onClose}
    >
      <SelectField
        label={names.grace}
        value={grace}
        options={[["0", names.now], [HOUR, names.inAnHour], inDays(1), inDays(7)]}
        onChange={(chosen) => draft.change({ grace: chosen })}
      />
      {endsEarlier && <p class="warning">{names.earlier(fullTime(expiry))}</p>}
    </FormDialog>
  );
}

export function revoke(token: Token): Promise<void> {
  const { title, about, action, current } = texts.tokens.revoke;
  const question = {
    title: title(token.id, token.name),
    about: isCurrent(token) ? `${about} ${current}` : about,
    action,
  };
  return confirmLoss({ ...question, owner: token.name }, () =>
    data(api.DELETE("/v1/tokens/{id}", { params: { path: { id: token.id } } })),
  );
}

type Fact = [name: string, value: string | number | null | undefined];

export function DetailsDialog({ token, onClose }: TokenProps) {
  const names = texts.tokens;
  const { limits } = names;
  const facts: Fact[] = [
    [texts.jobs.owner, token.name],
    [names.description, token.description],
    [names.role, names.roles[token.role]],
    [names.scopes, scopesOf(token)],
    [names.created, token.created_at && fullTime(token.created_at)],
    [names.expires, token.expires_at ? fullTime(token.expires_at) : names.never],
    [names.replacedBy, token.replaced_by],
    ...LIMITS.flatMap((limit): Fact[] => [
      [limits[limit], token[limit]],
      [limits.perEndUser(limits[limit]), token.end_user_limits[limit]],
    ]),
    [limits.queue_percent, token.queue_percent],
    [limits.max_priority, texts.priorities[token.max_priority]],
    [names.requires, token.requires.join(", ")],
    [names.root, names.flag(token.root)],
    [names.inherits, names.flag(token.inherits)],
  ];

  return (
    <Dialog title={names.named(token.id)} onClose={onClose}>
      <dl class="facts token-facts">
        {facts.map(
          ([name, value]) =>
            value && (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
      {token.source === "file" && <p class="soft">{names.ofFileHint}</p>}
    </Dialog>
  );
}
