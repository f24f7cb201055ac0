// The lists of sessions, tokens and SSH keys.

import type { Key, Token } from "../../../generated/schema";
import { useLive } from "../../api/live";
import { describeRole, keys, removeToken, tokens } from "../../api/people";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Loaded } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { formatAge } from "../../format";

const DAY_MS = 24 * 3_600_000;

function formatExpiry(time: string | null | undefined): string {
  if (!time) return "never";
  const date = new Date(time);
  const leftMs = date.getTime() - Date.now();
  if (leftMs < 0) return "expired";
  return leftMs < DAY_MS
    ? date.toLocaleTimeString([], { timeStyle: "short" })
    : date.toLocaleDateString();
}

function lifetimeColumns<T extends Key | Token>(): Column<T>[] {
  return [
    {
      title: "Last used",
      width: "104px",
      isEssential: true,
      value: ({ last_used }) => last_used ?? "",
      render: ({ last_used }) => (last_used ? formatAge(last_used) : "never"),
    },
    {
      title: "Expires",
      width: "104px",
      value: ({ expires }) => Date.parse(expires ?? "") || Infinity,
      render: ({ expires }) => formatExpiry(expires),
    },
  ];
}

function revoke({ name, kind }: Token): Action {
  return {
    verb: "Revoke",
    icon: "delete",
    subject: `${kind} ${name}`,
    warning: "It stops working at once, and whatever it has open ends.",
    done: `Revoked ${name}.`,
    run: () => removeToken(name),
  };
}

const TOKEN_COLUMNS: Column<Token>[] = [
  { title: "Name", value: ({ name }) => name },
  { title: "Kind", width: "110px", value: ({ kind }) => kind },
  { title: "Acts as", value: ({ person, role }) => person ?? describeRole(role) },
  ...lifetimeColumns<Token>(),
  {
    title: "Actions",
    kind: "actions",
    width: "48px",
    isEssential: true,
    render: (token) => <ActionButtons compact actions={[revoke(token)]} />,
  },
];

const KEY_COLUMNS: Column<Key>[] = [
  { title: "Name", value: ({ comment, fingerprint }) => comment || fingerprint },
  { title: "Fingerprint", value: ({ fingerprint }) => fingerprint },
  { title: "Person", width: "120px", value: ({ person }) => person ?? "" },
  { title: "Account", width: "110px", value: ({ account }) => account },
  { title: "Applications", value: ({ applications }) => applications.join(", ") },
  ...lifetimeColumns<Key>(),
];

/** Lists a person's sessions, tokens and invitations, or everybody's. */
export function TokensCard({ person }: { person?: string }) {
  return (
    <Card title="Sessions and tokens">
      <Loaded live={useLive(tokens)}>
        {(all) => (
          <Table
            label="Sessions and tokens"
            columns={TOKEN_COLUMNS}
            rows={all.filter((token) => !person || token.person === person)}
            rowKey={({ name }) => name}
            empty="None. isopod site tokens add creates a token."
          />
        )}
      </Loaded>
    </Card>
  );
}

/** Lists a person's SSH keys, or everybody's. */
export function KeysCard({ person }: { person?: string }) {
  return (
    <Card title="SSH keys">
      <Loaded live={useLive(keys)}>
        {(all) => (
          <Table
            label="SSH keys"
            columns={KEY_COLUMNS}
            rows={all.filter((key) => !person || key.person === person)}
            rowKey={({ account, fingerprint }) => `${account}/${fingerprint}`}
            empty="None. isopod deploy allow adds a key."
          />
        )}
      </Loaded>
    </Card>
  );
}
