// The backups that may hold an application, and its restore from one.

import type { Application } from "../../api/applications";
import { useLive } from "../../api/live";
import { ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { useTask } from "../../components/task";
import {
  BACK_UP,
  BACKUP_COLUMNS,
  type Backup,
  BackupFailure,
  backups,
  NO_REPOSITORY,
  type Plan,
  PlanCard,
  planRestore,
} from "../backups";

export function BackupsTab({ application }: { application: Application }) {
  // A restore always changes this machine's own cluster.
  if (application.namespace && !application.localRecord) {
    const text = "It was not deployed from this machine. Restore it on a server of its cluster.";
    const command = `isopod restore --project ${application.name}`;
    return <Empty title="Its backups are not here" text={text} command={command} />;
  }
  return <Backups application={application} />;
}

function Backups({ application: { name, namespace } }: { application: Application }) {
  const live = useLive(backups);
  const plan = useTask<Plan>();
  const part = { scope: "project", name, isOnCluster: Boolean(namespace) };
  const columns: Column<Backup>[] = [
    ...BACKUP_COLUMNS,
    {
      title: "Actions",
      kind: "actions",
      width: "90px",
      isEssential: true,
      render: ({ id }) => (
        <button
          type="button"
          class="link"
          aria-label={`Restore from backup ${id.slice(0, 8)}`}
          disabled={plan.isRunning}
          onClick={() => plan.run(() => planRestore(id, part))}
        >
          Restore…
        </button>
      ),
    },
  ];
  const isRelevant = ({ project }: Backup) => !project || project === name;
  return (
    <Loaded live={live} offline={NO_REPOSITORY}>
      {(all) => (
        <>
          <BackupFailure />
          {plan.isRunning && <output class="loading">Planning…</output>}
          {plan.error && <Notice>{plan.error.message}</Notice>}
          {plan.result && <PlanCard plan={plan.result} onRestored={plan.reset} />}
          <Card title="Backups" aside={<ActionButtons actions={[BACK_UP]} />}>
            <Table
              label="Backups"
              columns={columns}
              rows={all.filter(isRelevant)}
              rowKey={({ id }) => id}
              empty="None yet."
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}
