// The nodes that have an application's replicated volumes.

import type { ReplicaGroup } from "../../../generated/schema";
import type { Application } from "../../api/applications";
import { isShared } from "../../api/transport";
import { Card } from "../../components/layout";
import { Status } from "../../components/status";
import { type Column, NameLink, Table } from "../../components/table";
import type { Health } from "../../health";
import { href } from "../../router";
import { STATES } from "./condition";

const CURRENT: Health = { tone: "good", label: "Current" };
const WAITING: Health = { tone: "busy", label: "Waiting" };

interface Copy {
  node: string;
  role: string;
  health: Health;
}

const COLUMNS: Column<Copy>[] = [
  {
    title: "Node",
    render: ({ node }) => (
      <NameLink href={isShared ? undefined : href("nodes", node)} name={node} />
    ),
  },
  { title: "Status", width: "150px", render: ({ health }) => <Status health={health} /> },
  { title: "Role", width: "45%", isEssential: true, render: ({ role }) => role },
];

function groupHealth({ copies, problems }: ReplicaGroup): Health {
  const label = ["No copy yet", "One copy"][copies] ?? "Two copies";
  return { tone: problems.length > 0 ? "busy" : "good", label };
}

function standbyHealth({ copies, is_catching_up }: ReplicaGroup): Health {
  if (copies !== 1) return copies === 0 ? WAITING : CURRENT;
  return is_catching_up
    ? { tone: "busy", label: "Catching up" }
    : { tone: "bad", label: "Not connected" };
}

function copiesOf(group: ReplicaGroup): Copy[] {
  return [
    { node: group.primary, role: "Primary, writes", health: group.copies > 0 ? CURRENT : WAITING },
    { node: group.standby, role: "Standby", health: standbyHealth(group) },
  ];
}

export function Copies({ application }: { application: Application }) {
  const { replica_groups: groups, gaps } = application;
  if (groups?.length === 0) {
    return (
      <Card title="Copies" aside={gaps.length > 0 && <Status health={STATES.unknown} />}>
        {gaps.length === 0 && (
          <p class="note">
            There is no copy yet. <code>isopod cluster doctor</code> says what the nodes lack.
          </p>
        )}
      </Card>
    );
  }

  const card = (group: ReplicaGroup, _: number, all: ReplicaGroup[]) => (
    <Card
      key={group.name}
      title={all.length > 1 ? `Copies of ${group.name}` : "Copies"}
      aside={<Status health={groupHealth(group)} />}
    >
      <Table label="Copies" columns={COLUMNS} rows={copiesOf(group)} rowKey={({ role }) => role} />
    </Card>
  );
  return <>{groups?.map(card)}</>;
}
