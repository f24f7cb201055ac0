// The backups that hold an application, and its restore from one.

import type { App, BackupSummary } from "../../../generated/schema";
import { type Application, may, namespaceOf } from "../../api/applications";
import { type Plan, plan, submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { session } from "../../api/session";
import { backupsOf, history } from "../../api/site";
import { isShared } from "../../api/transport";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { useTask } from "../../components/task";
import { BACKUP_COLUMNS } from "../backups";
import { ReturnCard } from "./activity";

const LOOPBACK = /^https:\/\/(127\.0\.0\.1|localhost|\[::1\])(:|$)/;

export function BackupsTab({ application }: { application: Application }) {
  const { name, namespace } = application;
  const live = useLive(history({ name, isFoundBySite: true }));
  const server = useLive(isShared ? undefined : session).data?.cluster?.server ?? "";

  // A restore changes the application that this machine's server knows by the name.
  const content = (own: App | null) => {
    const isOwnCluster = isShared || LOOPBACK.test(server);
    if (namespace && !(own && namespaceOf(own) === namespace && isOwnCluster)) {
      const text = "It was not deployed from this machine. Restore it on a server of its cluster.";
      const command = `isopod restore --project ${name}`;
      return <Empty title="Its backups are not here" text={text} command={command} />;
    }
    return (
      <>
        {own?.lacks_backups && <Notice>The server has no recent backup of the whole site.</Notice>}
        <Backups application={application} />
      </>
    );
  };
  return <Loaded live={live}>{content}</Loaded>;
}

function Backups({ application }: { application: Application }) {
  const { name, namespace, isFoundBySite } = application;
  // This machine's own server has the repository, also for an application of its cluster.
  const project = { name };
  const cluster = namespace !== undefined;
  const live = useLive(backupsOf(name));
  const review = useTask<[BackupSummary, Plan]>();
  const backUp: Action = {
    verb: "Back up",
    icon: "backups",
    subject: `application ${name}`,
    warning: "Its containers may be paused while their volumes are read.",
    isForbidden: !may(application, "deployer"),
    done: "The backup is complete.",
    run: () =>
      submit({ project, change: "backup", scope: isFoundBySite ? {} : { cluster, namespace } }),
  };
  const planRestore = async (backup: BackupSummary): Promise<[BackupSummary, Plan]> => {
    const change = { restore: { backup: backup.id } };
    const { text, order } = await plan({ project, change, scope: { cluster } });
    const loss = { id: `delete:${name}`, text: "What the plan marks REPLACE or REMOVE is lost." };
    return [backup, { text, order: { ...order, losses: [loss] } }];
  };

  // A restore also brings back files of the host, so it is for the site's admin.
  const columns: Column<BackupSummary>[] = [
    ...BACKUP_COLUMNS,
    {
      title: "Actions",
      kind: "actions",
      width: "90px",
      isEssential: true,
      render: (backup) =>
        !isFoundBySite && (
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
