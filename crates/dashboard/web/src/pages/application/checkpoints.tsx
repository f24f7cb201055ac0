// An application's checkpoints, the return of its data to one, and forks.

import type { Checkpoint, CreateFork } from "../../../generated/schema";
import { type Application, may, requires } from "../../api/applications";
import { type Plan, plan, submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { checkpoints } from "../../api/site";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { useTask } from "../../components/task";
import { formatBytes } from "../../format";
import { ReturnCard } from "./activity";

function timeOf({ author }: Checkpoint): string {
  return new Date(author.time ?? "").toLocaleString();
}

export function forkAction(project: Application, time: string, fork: CreateFork): Action {
  return {
    verb: "Fork",
    icon: "workloads",
    subject: `${project.name} as of ${time}`,
    warning:
      "A copy starts with the data of that checkpoint, cut off from the outside. It is deleted after a day.",
    // It is only for the site's admin.
    isForbidden: project.isFoundBySite,
    done: "The fork runs, and is listed among the applications.",
    run: () => submit({ project, change: { fork } }),
  };
}

export function CheckpointsTab({ application }: { application: Application }) {
  if (application.namespace) {
    return <Empty title="No checkpoints" text="A cluster takes none. Use its backups." />;
  }
  return <Checkpoints application={application} />;
}

function Checkpoints({ application: project }: { application: Application }) {
  const live = useLive(checkpoints(project));
  const review = useTask<[Checkpoint, Plan]>();
  const take: Action = {
    verb: "Take",
    icon: "backups",
    subject: `a checkpoint of ${project.name}`,
    warning: "The services that write data are paused for a moment.",
    ...requires(project, "deployer"),
    done: "The checkpoint is taken.",
    run: () => submit({ project, change: { take_checkpoint: {} } }),
  };
  const planReturn = async (checkpoint: Checkpoint): Promise<[Checkpoint, Plan]> => {
    const rollback = { data: true, checkpoint: checkpoint.id, wait: true };
    return [checkpoint, await plan({ project, change: { rollback } })];
  };

  const columns: Column<Checkpoint>[] = [
    { title: "Taken", value: ({ author }) => -Date.parse(author.time ?? ""), render: timeOf },
    { title: "Reason", width: "130px", value: ({ reason }) => reason.replace("_", " ") },
    { title: "Release", width: "100px", kind: "number", render: ({ release }) => release },
    { title: "Lacks", render: ({ gaps }) => gaps.join("; ") },
    { title: "Size", width: "110px", kind: "number", render: (it) => formatBytes(it.size_bytes) },
    {
      title: "Fork",
      kind: "actions",
      width: "56px",
      isEssential: true,
      render: (it) => (
        <ActionButtons compact actions={[forkAction(project, timeOf(it), { checkpoint: it.id })]} />
      ),
    },
    {
      title: "Actions",
      kind: "actions",
      width: "90px",
      isEssential: true,
      render: (checkpoint) =>
        may(project, "admin") && (
          <button
            type="button"
            class="link"
            aria-label={`Return to checkpoint ${checkpoint.id}`}
            disabled={review.isRunning}
            onClick={() => review.run(() => planReturn(checkpoint))}
          >
            Return…
          </button>
        ),
    },
  ];
  const [chosen, planned] = review.result ?? [];
  return (
    <Loaded live={live}>
      {({ checkpoints: all, problems }) => (
        <>
          {problems.length > 0 && <Notice>{problems.join("\n")}</Notice>}
          {review.isRunning && <output class="loading">Planning…</output>}
          {review.error && <Notice>{review.error.message}</Notice>}
          {chosen && planned && (
            <ReturnCard
              plan={planned}
              onDone={review.reset}
              action={{
                verb: "Return",
                subject: `${project.name} to ${timeOf(chosen)}`,
                warning: "The writes since then are set aside, in a checkpoint of their own.",
                done: `${project.name} is back at ${timeOf(chosen)}.`,
              }}
            />
          )}
          <Card title="Checkpoints" aside={<ActionButtons actions={[take]} />}>
            <Table
              label="Checkpoints"
              columns={columns}
              rows={all}
              rowKey={({ id }) => id}
              empty="None yet. A server takes one each hour, and before a release that may change data."
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}
