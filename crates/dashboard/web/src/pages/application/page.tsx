// One application: its heading, its actions and its tabs.

import {
  type Application,
  useClusterApplications,
  useEngineApplications,
} from "../../api/applications";
import { submit } from "../../api/changes";
import { permission } from "../../api/cluster";
import type { Live } from "../../api/live";
import { useWithReplicaGroups } from "../../api/replicas";
import { type ProjectName, projectKey } from "../../api/site";
import { type Action, ActionButtons } from "../../components/dialog";
import { Page, Tabs } from "../../components/layout";
import { Empty, Loaded, NO_CLUSTER, NO_ENGINE } from "../../components/states";
import { Status } from "../../components/status";
import { Activity } from "./activity";
import { BackupsTab } from "./backups";
import { CheckpointsTab } from "./checkpoints";
import { applicationHealth } from "./condition";
import { JobsTab } from "./jobs";
import { applicationHref, useWithJobs } from "./list";
import { LogsTab } from "./logs";
import { OverviewTab } from "./overview";
import { ReleasesTab } from "./releases";
import { TimelineTab } from "./timeline";
import { VariablesTab } from "./variables";

const TABS = {
  Overview: OverviewTab,
  Timeline: TimelineTab,
  Releases: ReleasesTab,
  Logs: LogsTab,
  Variables: VariablesTab,
  Jobs: JobsTab,
  Checkpoints: CheckpointsTab,
  Backups: BackupsTab,
};

interface ApplicationPageProps {
  project: ProjectName;
  tab?: string;
}

export function EngineApplicationPage(props: ApplicationPageProps) {
  return <ApplicationPage {...props} live={useEngineApplications(props.project.name)} />;
}

export function ClusterApplicationPage(props: ApplicationPageProps) {
  return <ApplicationPage {...props} live={useClusterApplications()} />;
}

function ApplicationPage(props: ApplicationPageProps & { live: Live<Application[]> }) {
  const { project, tab, live } = props;
  const matching = live.data?.filter((one) => projectKey(one) === projectKey(project));
  const [application] = useWithReplicaGroups(useWithJobs(matching ?? []));
  const Tab = Object.entries(TABS).find(([name]) => name.toLowerCase() === tab)?.[1] ?? OverviewTab;
  return (
    <Page
      title={project.name}
      parent={["Applications", "applications"]}
      badge={application && <Status health={applicationHealth(application)} />}
      summary={
        project.namespace
          ? `On the cluster, in the namespace ${project.namespace}`
          : "On the engine"
      }
      actions={application && <ActionButtons actions={lifecycleActions(application)} />}
    >
      <Loaded live={live} offline={project.namespace ? NO_CLUSTER : NO_ENGINE}>
        {() =>
          application ? (
            <>
              <Tabs base={applicationHref(project)} names={Object.keys(TABS)} current={tab} />
              <Activity project={project} />
              <Tab application={application} />
            </>
          ) : (
            <Empty title="This application is not here" text="It was removed, or has moved." />
          )
        }
      </Loaded>
    </Page>
  );
}

function lifecycleActions(application: Application): Action[] {
  const { name, namespace, services, jobs = [], localRecord, record } = application;
  // The application has moved off the engine. The containers left there have old data.
  const hasMovedAway = !namespace && localRecord && !record;
  if (hasMovedAway) return [];

  const subject = `application ${name}`;
  const needs = namespace
    ? permission("patch", { kind: "Deployment", namespace, name })
    : undefined;
  const lost = namespace ? " Its pods are deleted, and their files outside volumes are lost." : "";
  const changes = { start: { start: {} }, restart: { restart: {} }, stop: { stop: {} } };
  const action = (command: "start" | "restart" | "stop", verb: string, done: string): Action => ({
    verb,
    icon: command,
    subject,
    needs,
    done: `${done} ${name}.`,
    run: () => submit({ project: application, change: changes[command] }),
  });

  const canStart =
    services.some(({ counts }) => counts?.[0] === 0) || jobs.some((job) => job.is_suspended);
  const canStop =
    services.some(({ health }) => health.tone !== "idle") || jobs.some((job) => !job.is_suspended);

  const actions: Action[] = [];
  if (canStart) actions.push(action("start", "Start", "Started"));
  if (canStop) {
    const hasJob = !namespace && services.some(({ health }) => health.label === "Completed");
    const again = hasJob ? " Its finished jobs, such as a migration, run again." : "";
    const restart = `It does not answer until its services have started again.${again}${lost}`;
    const stop = `It does not answer until you start it.${lost}`;
    actions.push(
      { ...action("restart", "Restart", "Restarted"), warning: restart },
      { ...action("stop", "Stop", "Stopped"), warning: stop },
    );
  }
  return actions;
}
