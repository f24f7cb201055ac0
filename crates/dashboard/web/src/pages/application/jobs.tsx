// An application's scheduled jobs, and their runs.

import type { Job, Run as JobRun } from "../../../generated/schema";
import { type Application, requires } from "../../api/applications";
import { submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { jobs } from "../../api/site";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded } from "../../components/states";
import { Status } from "../../components/status";
import { type Column, Table } from "../../components/table";
import type { Health } from "../../health";

const OUTCOMES: Record<JobRun["outcome"], Health> = {
  running: { tone: "busy", label: "Running" },
  succeeded: { tone: "good", label: "Succeeded" },
  failed: { tone: "bad", label: "Failed" },
  missed: { tone: "bad", label: "Missed" },
};

function jobHealth({ is_suspended, last_run }: Job): Health {
  if (is_suspended) return { tone: "idle", label: "Suspended" };
  return last_run ? OUTCOMES[last_run.outcome] : { tone: "idle", label: "Not run yet" };
}

function formatTime(time?: string | null): string {
  return time ? new Date(time).toLocaleString() : "";
}

function timeOf(run: JobRun): string {
  return run.started_at ?? run.scheduled_at ?? "";
}

const RUN_COLUMNS: Column<JobRun>[] = [
  {
    title: "Time",
    width: "200px",
    value: (run) => -Date.parse(timeOf(run)),
    render: (run) => formatTime(timeOf(run)),
  },
  { title: "Status", width: "130px", render: (run) => <Status health={OUTCOMES[run.outcome]} /> },
  { title: "Job", width: "16%", isEssential: true, value: ({ service }) => service },
  { title: "Trigger", width: "100px", value: ({ trigger }) => trigger },
  {
    title: "Took",
    width: "80px",
    render: ({ started_at: start, finished_at: end }) =>
      start && end ? `${Math.round((Date.parse(end) - Date.parse(start)) / 1000)} s` : "",
  },
  { title: "Message", isEssential: true, render: ({ message }) => plainText(message) },
];

function jobColumns(application: Application): Column<Job>[] {
  const run = (name: string): Action => ({
    verb: "Run",
    icon: "start",
    subject: `job ${name}`,
    warning: "It runs now, on the application's data.",
    ...requires(application, "deployer"),
    done: `Started ${name}.`,
    run: () =>
      submit({ project: application, change: { run_job: { service: name, detach: true } } }),
  });
  return [
    { title: "Job", value: ({ service }) => service },
    { title: "Status", width: "130px", render: (job) => <Status health={jobHealth(job)} /> },
    { title: "Schedule", isEssential: true, render: ({ schedule }) => <code>{schedule}</code> },
    { title: "Time zone", value: (job) => job.time_zone },
    { title: "Next run", width: "200px", render: (job) => formatTime(job.next_run_at) },
    {
      title: "Actions",
      kind: "actions",
      width: "56px",
      isEssential: true,
      render: ({ service }) => <ActionButtons compact actions={[run(service)]} />,
    },
  ];
}

export function JobsTab({ application }: { application: Application }) {
  const live = useLive(jobs(application));
  return (
    <Loaded live={live}>
      {(rows) =>
        rows.length === 0 ? (
          <Empty
            title="No scheduled jobs"
            text="A service with this key in the compose file runs at those times."
            command={'x-isopod: {schedule: "30 2 * * *"}'}
          />
        ) : (
          <>
            <Card title="Jobs">
              <Table
                label="Jobs"
                columns={jobColumns(application)}
                rows={rows.map(({ job }) => job)}
                rowKey={({ service }) => service}
              />
            </Card>
            <Card title="Runs">
              <Table
                label="Runs"
                columns={RUN_COLUMNS}
                rows={rows.flatMap(({ runs }) => runs)}
                rowKey={(run) => `${run.service}/${run.trigger}/${timeOf(run)}`}
                empty="None yet."
              />
            </Card>
          </>
        )
      }
    </Loaded>
  );
}
