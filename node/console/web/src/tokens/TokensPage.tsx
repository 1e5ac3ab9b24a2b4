/** List of API tokens. */
import { signal } from "@preact/signals";
import { useState } from "preact/hooks";

import { api, data, type Token } from "../api/client";
import { ago, ahead, fullTime } from "../format";
import { route } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Pagination, parameters, TextFilter } from "../ui/filters";
import { Menu } from "../ui/menu";
import { usePoll } from "../ui/poll";
import { Badge, Empty, Loading } from "../ui/status";
import { Table } from "../ui/Table";
import { CreateDialog } from "./CreateDialog";
import { DetailsDialog, revoke, RotateDialog, SecretDialog } from "./dialogs";
import { isCurrent, scopesOf } from "./token";

const REFRESH = 15_000;
const PAGE = 100;

type Action = { kind: "create" } | { kind: "details" | "rotate"; token: Token };

/** A new token. It waits here if its response arrives while another page is shown. */
const created = signal<Token | undefined>(undefined);
const show = (token: Token | undefined): void => void (created.value = token);

export default function TokensPage() {
  const names = texts.tokens;
  const { owner, cursor } = parameters();
  const query = { limit: PAGE, ...(owner && { name: owner }), ...(cursor && { cursor }) };
  const { value, error, refresh } = usePoll(
    (signal) => data(api.GET("/v1/tokens", { params: { query }, signal })),
    REFRESH,
    route.value.query.toString(),
  );

  const [action, setAction] = useState<Action>();
  const close = (): void => {
    setAction(undefined);
    refresh();
  };

  return (
    <main class="page" id="content">
      <header class="page-head job-head">
        <div>
          <h1>{names.title}</h1>
          <span class="soft">{names.about}</span>
        </div>
        <Button
          kind="primary"
          icon="plus"
          label={names.create.title}
          onClick={() => setAction({ kind: "create" })}
        />
      </header>
      <search class="filters" aria-label={texts.jobs.filters}>
        <TextFilter name="owner" />
      </search>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      {value?.tokens.length === 0 && <Empty>{names.empty}</Empty>}
      {value && value.tokens.length > 0 && (
        <TokenTable tokens={value.tokens} onAction={setAction} onChange={refresh} />
      )}
      <Pagination label={names.title} next={value?.next_cursor} />

      {action?.kind === "create" && <CreateDialog onCreated={show} onClose={close} />}
      {action?.kind === "details" && <DetailsDialog token={action.token} onClose={close} />}
      {action?.kind === "rotate" && (
        <RotateDialog token={action.token} onCreated={show} onClose={close} />
      )}
      {created.value && <SecretDialog token={created.value} onClose={() => show(undefined)} />}
    </main>
  );
}

interface TokenTableProps {
  tokens: Token[];
  onAction: (action: Action) => void;
  onChange: () => void;
}

function TokenTable({ tokens, onAction, onChange }: TokenTableProps) {
  const names = texts.tokens;
  const now = Date.now();
  return (
    <Table
      label={names.title}
      rows={tokens}
      keyOf={({ id }) => id}
      columns={[
        {
          title: texts.jobs.owner,
          class: "owner",
          show: ({ name, id, description }) => (
            <>
              {name}
              <small class="soft narrow-only">{description || id}</small>
            </>
          ),
        },
        { title: names.id, class: "wide", show: ({ id }) => <span class="code">{id}</span> },
        { title: names.description, class: "clip wide", show: ({ description }) => description },
        { title: names.role, show: ({ role }) => names.roles[role] },
        { title: names.scopes, class: "clip wide", show: scopesOf },
        { title: names.status, show: (token) => <Status token={token} /> },
        {
          title: names.created,
          class: "number wide",
          show: ({ created_at: at }) =>
            at ? <span title={fullTime(at)}>{ago(at, now)}</span> : names.ofFile,
        },
        {
          title: names.expires,
          class: "number wide",
          show: ({ expires_at: at, expired }) =>
            at ? (
              <span title={fullTime(at)}>{expired ? ago(at, now) : ahead(at, now)}</span>
            ) : (
              names.never
            ),
        },
        {
          title: <span class="unseen">{names.actionsTitle}</span>,
          class: "actions",
          show: (token) => (
            <Menu
              label={names.actions(token.id)}
              items={[
                { label: names.details, action: () => onAction({ kind: "details", token }) },
                token.source === "cluster" &&
                  !token.replaced_by && {
                    label: names.rotate.action,
                    action: () => onAction({ kind: "rotate", token }),
                  },
                token.source === "cluster" && {
                  label: names.revoke.action,
                  class: "remove",
                  action: () => revoke(token).then(onChange),
                },
              ]}
            />
          ),
        },
      ]}
    />
  );
}

function Status({ token }: { token: Token }) {
  const names = texts.tokens;
  if (token.expired) {
    return <Badge tone="plain">{names.expired}</Badge>;
  }
  if (token.replaced_by) {
    return <Badge tone="warn">{names.rotated}</Badge>;
  }
  return <Badge tone="good">{isCurrent(token) ? names.current : names.active}</Badge>;
}
