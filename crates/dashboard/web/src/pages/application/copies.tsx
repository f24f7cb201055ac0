// The nodes that have an application's replicated volumes.

import type { Live } from "../../api/live";
import { plainText } from "../../api/logs";
import type { ReplicaGroup } from "../../api/replicas";
import { Card } from "../../components/layout";
import { Loaded } from "../../components/states";
import { Status } from "../../components/status";
import { type Column, NameLink, Table } from "../../components/table";
import type { Health } from "../../health";
import { href } from "../../router";
import { groupHealth } from "./condition";

const CURRENT: Health = { tone: "good", label: "Current" };
const WAITING: Health = { tone: "busy", label: "Waiting" };

interface Copy {
  node: string;
  role: string;
  health: Health;
}

const COLUMNS: Column<Copy>[] = [
  { title: "Node", render: ({ node }) => <NameLink href={href("nodes", node)} name={node} /> },
  { title: "Status", width: "150px", render: ({ health }) => <Status health={health} /> },
  { title: "Role", width: "45%", isEssential: true, render: ({ role }) => role },
];

function standbyHealth({ copies, isCatchingUp }: ReplicaGroup): Health {
  if (copies !== 1) return copies === 0 ? WAITING : CURRENT;
  return isCatchingUp
    ? { tone: "busy", label: "Catching up" }
    : { tone: "bad", label: "Not connected" };
}

function copiesOf(group: ReplicaGroup): Copy[] {
  return [
    { node: group.primary, role: "Primary, writes", health: group.copies > 0 ? CURRENT : WAITING },
    { node: group.standby, role: "Standby", health: standbyHealth(group) },
  ];
}

export function Copies({ live }: { live: Live<ReplicaGroup[]> }) {
  const groups = live.data ?? [];
  if (groups.length === 0) {
    return (
      <Card title="Copies">
        <Loaded live={live}>
          {() => (
            <p class="note">
              There is no copy yet. <code>isopod cluster doctor</code> says what the nodes lack.
            </p>
          )}
        </Loaded>
      </Card>
    );
  }

  const card = (group: ReplicaGroup) => (
    <Card
      key={group.name}
      title={groups.length > 1 ? `Copies of ${group.name}` : "Copies"}
      aside={
        <Status health={live.error ? { tone: "idle", label: "Not known" } : groupHealth(group)} />
      }
    >
      <Loaded live={live}>
        {() => (
          <>
            {group.problems.length > 0 && (
              <ul class="card-body sentences">
                {group.problems.map((problem) => (
                  <li key={problem}>{plainText(problem)}</li>
                ))}
              </ul>
            )}
            <Table
              label="Copies"
              columns={COLUMNS}
              rows={copiesOf(group)}
              rowKey={({ role }) => role}
            />
          </>
        )}
      </Loaded>
    </Card>
  );
  return <>{groups.map(card)}</>;
}
