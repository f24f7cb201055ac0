// The backups that hold an application, and its restore from one.

import type { BackupSummary } from "../../../generated/schema";
import type { Application } from "../../api/applications";
import { type Plan, plan, submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { backupsOf } from "../../api/site";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { useTask } from "../../components/task";
import { BACKUP_COLUMNS, BackupFailure } from "../backups";
import { ReturnCard } from "./activity";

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
  // This machine's own server has the repository, also for an application of its cluster.
  const project = { name };
  const cluster = namespace !== undefined;
  const live = useLive(backupsOf(project));
  const review = useTask<[BackupSummary, Plan]>();
  const backUp: Action = {
    verb: "Back up",
    icon: "backups",
    subject: `application ${name}`,
    warning: "Its containers may be paused while their volumes are read.",
    done: "The backup is complete.",
    run: () => submit({ project, change: "backup", scope: { cluster, namespace } }),
  };
  const planRestore = async (backup: BackupSummary): Promise<[BackupSummary, Plan]> => {
    const change = { restore: { backup: backup.id } };
    const { text, order } = await plan({ project, change, scope: { cluster } });
    const loss = { id: `delete:${name}`, text: "What the plan marks REPLACE or REMOVE is lost." };
    return [backup, { text, order: { ...order, losses: [loss] } }];
  };

  const columns: Column<BackupSummary>[] = [
    ...BACKUP_COLUMNS,
    {
      title: "Actions",
      kind: "actions",
      width: "90px",
      isEssential: true,
      render: (backup) => (
        <button
          type="button"
          class="link"
          aria-label={`Restore from backup ${backup.id.slice(0, 8)}`}
          disabled={review.isRunning}
          onClick={() => review.run(() => planRestore(backup))}
        >
          Restore…
        </button>
      ),
    },
  ];
  const [chosen, planned] = review.result ?? [];
  return (
    <Loaded live={live}>
      {(all) => (
        <>
          <BackupFailure />
          {review.isRunning && <output class="loading">Planning…</output>}
          {review.error && <Notice>{review.error.message}</Notice>}
          {chosen && planned && (
            <ReturnCard
              plan={planned}
              onDone={review.reset}
              action={{
                verb: "Restore",
                subject: `project ${name}`,
                warning: `It returns to the backup of ${new Date(chosen.time).toLocaleString()}.`,
                done: `Restored project ${name}.`,
              }}
            />
          )}
          <Card title="Backups" aside={<ActionButtons actions={[backUp]} />}>
            <Table
              label="Backups"
              columns={columns}
              rows={all}
              rowKey={({ id }) => id}
              empty="None yet."
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}
