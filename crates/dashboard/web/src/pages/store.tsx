// The members and keys of the store, and the members of the cluster's own store.

import { useEffect, useState } from "preact/hooks";
import { type ClusterStatus, clusterStatus } from "../api/cluster";
import { useLive } from "../api/live";
import {
  decodeBytes,
  KEY_LIMIT,
  type KeyValue,
  keys,
  type Member,
  type MemberStatus,
  memberStatuses,
  members,
} from "../api/store";
import { Icon } from "../components/icon";
import { Card, Page } from "../components/layout";
import { type Advice, Loaded } from "../components/states";
import { Status } from "../components/status";
import { type Column, NameLink, Table } from "../components/table";
import { count, formatBytes, formatNumber } from "../format";
import type { Health } from "../health";
import { href } from "../router";

export const NO_STORE: Advice = {
  title: "No standalone store answers",
  text: "Start one, or give the dashboard --endpoints. Credentials come from the ETCDCTL_* variables.",
  command: "isopod store",
};

const TYPING_PAUSE_MS = 300;
const HEALTHY: Health = { tone: "good", label: "Healthy" };
const UNREACHABLE: Health = { tone: "bad", label: "Unreachable" };

interface MemberRow {
  name: string;
  health: Health;
  role: string;
  address: string;
  version: string;
  size?: string;
}

const MEMBER_COLUMNS: Column<MemberRow>[] = [
  {
    title: "Name",
    value: ({ name }) => name,
    render: ({ name }) => <span class="name">{name}</span>,
  },
  { title: "Status", render: ({ health }) => <Status health={health} /> },
  { title: "Role", width: "110px", value: ({ role }) => role },
  { title: "Address", value: ({ address }) => address },
  { title: "Version", width: "110px", value: ({ version }) => version },
  { title: "Size", width: "110px", kind: "number", render: ({ size }) => size },
];

const KEY_COLUMNS: Column<KeyValue>[] = [
  {
    title: "Key",
    value: ({ key }) => decodeBytes(key).text,
    render: ({ key }) => {
      const { text, isText } = decodeBytes(key);
      return <NameLink href={isText ? href("store", text) : undefined} name={text} />;
    },
  },
  { title: "Versions", width: "110px", kind: "number", value: ({ version }) => version },
  {
    title: "Created at",
    width: "130px",
    kind: "number",
    value: (one) => one.create_revision,
    render: (one) => `rev ${one.create_revision}`,
  },
  {
    title: "Changed at",
    width: "130px",
    kind: "number",
    value: (one) => one.mod_revision,
    render: (one) => `rev ${one.mod_revision}`,
  },
];

function memberRow(member: Member, statuses: MemberStatus[] | undefined): MemberRow {
  const status = statuses?.find(({ header }) => header.member_id === member.ID);
  const problem = status?.errors?.[0];
  let health = problem ? ({ tone: "bad", label: problem } as Health) : HEALTHY;
  if (!status)
    health = statuses && member.clientURLs ? UNREACHABLE : { tone: "idle", label: "Unknown" };
  const role = status && (status.leader === member.ID ? "leader" : "follower");
  return {
    name: member.name ?? `${BigInt(member.ID).toString(16)} (not started)`,
    health,
    role: member.isLearner ? "learner" : (role ?? ""),
    address: member.clientURLs?.join(", ") ?? "",
    version: status?.version ?? "",
    size: status && formatBytes(status.dbSize ?? 0),
  };
}

function serverRow(server: ClusterStatus["servers"][number]): MemberRow {
  return { ...server, health: server.healthy ? HEALTHY : UNREACHABLE };
}

function Members({ title, rows }: { title: string; rows: MemberRow[] }) {
  return (
    <Card title={title}>
      <Table label={title} columns={MEMBER_COLUMNS} rows={rows} rowKey={({ name }) => name} />
    </Card>
  );
}

export function StorePage() {
  const live = useLive(members);
  const statuses = useLive(live.data && memberStatuses).data;
  const servers = useLive(clusterStatus).data?.servers ?? [];
  const revision = Math.max(0, ...(statuses ?? []).map(({ header }) => header.revision));
  const summary =
    revision > 0 &&
    `${count(statuses?.length ?? 0, "member")} at revision ${formatNumber(revision)}`;
  return (
    <Page title="Store" summary={summary || "Members, keys and their history"}>
      {servers.length > 0 && (
        <Members title="Members of the cluster's store" rows={servers.map(serverRow)} />
      )}
      <Loaded live={live} offline={NO_STORE}>
        {(all) => (
          <>
            <Members
              title="Members of the standalone store"
              rows={all.map((member) => memberRow(member, statuses))}
            />
            <Keys />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function Keys() {
  const [typed, setTyped] = useState("");
  const [prefix, setPrefix] = useState("");
  const live = useLive(keys(prefix));
  // Each prefix is a request to the store, so it applies after a pause in the typing.
  useEffect(() => {
    const timer = setTimeout(() => setPrefix(typed), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  const field = (
    <label class="search">
      <Icon name="search" />
      <input
        type="search"
        aria-label="Key prefix"
        placeholder="Key prefix"
        onInput={(event) => setTyped(event.currentTarget.value)}
      />
    </label>
  );
  return (
    <Card title="Keys" aside={field}>
      <Loaded live={live}>
        {({ kvs = [], count: total = 0 }) => (
          <>
            <Table
              label="Keys"
              columns={KEY_COLUMNS}
              rows={kvs}
              rowKey={({ key }) => key}
              empty={
                prefix
                  ? "No key has this prefix."
                  : "The store is empty. isopod kv put KEY VALUE adds a key."
              }
            />
            {total > KEY_LIMIT && (
              <p class="note">
                The first {formatNumber(KEY_LIMIT)} of {count(total, "key")}. A prefix finds the
                others.
              </p>
            )}
          </>
        )}
      </Loaded>
    </Card>
  );
}
