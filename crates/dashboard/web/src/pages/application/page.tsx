// One application: its heading, its actions and its tabs.

import {
  type Application,
  type ApplicationRole,
  may,
  requires,
  useApplication,
} from "../../api/applications";
import { submit } from "../../api/changes";
import type { ProjectName } from "../../api/site";
import { isShared } from "../../api/transport";
import { type Action, ActionButtons } from "../../components/dialog";
import { Page, Tabs } from "../../components/layout";
import { Empty, Loaded, NO_CLUSTER, NO_ENGINE } from "../../components/states";
import { Status } from "../../components/status";
import { Activity } from "./activity";
import { BackupsTab } from "./backups";
import { CheckpointsTab } from "./checkpoints";
import { STATES } from "./condition";
import { JobsTab } from "./jobs";
import { ApplicationsPage, applicationHref } from "./list";
import { LogsTab, TerminalTab } from "./logs";
import { OverviewTab } from "./overview";
import { ReleasesTab } from "./releases";
import { TimelineTab } from "./timeline";
import { VariablesTab } from "./variables";

/** Each tab's name, its content, and the role that it needs. */
const TABS: [string, typeof OverviewTab, ApplicationRole][] = [
  ["Overview", OverviewTab, "viewer"],
  ["Timeline", TimelineTab, "viewer"],
  ["Releases", ReleasesTab, "viewer"],
  ["Logs", LogsTab, "deployer"],
  ["Terminal", TerminalTab, "admin"],
  ["Variables", VariablesTab, "viewer"],
  ["Jobs", JobsTab, "viewer"],
  ["Checkpoints", CheckpointsTab, "viewer"],
  ["Backups", BackupsTab, "viewer"],
];

/** Returns the page at an address below `applications`. */
export function applicationPageAt([place, ...rest]: string[]) {
  const [namespace, name, tab] = place === "cluster" ? rest : [undefined, ...rest];
  if (!name) return <ApplicationsPage />;
  return (
    <ApplicationPage project={{ name, namespace, isFoundBySite: place === "site" }} tab={tab} />
  );
}

function ApplicationPage({ project, tab }: { project: ProjectName; tab?: string }) {
  const live = useApplication(project);
  const application = live.data?.[0];
  const offline = project.namespace ? NO_CLUSTER : NO_ENGINE;
  return (
    <Page
      title={project.name}
      parent={["Applications", "applications"]}
      badge={application && <Status health={STATES[application.state]} />}
      summary={application && describePlace(application)}
      actions={application && <ActionButtons actions={lifecycleActions(application)} />}
    >
      <Loaded live={live} offline={isShared ? undefined : offline}>
        {() =>
          application ? (
            <Content application={application} tab={tab} />
          ) : (
            <Empty title="This application is not here" text="It was removed, or has moved." />
          )
        }
      </Loaded>
    </Page>
  );
}

function Content({ application, tab }: { application: Application; tab?: string }) {
  const tabs = TABS.filter(([, , role]) => may(application, role));
  const Tab = tabs.find(([name]) => name.toLowerCase() === tab)?.[1] ?? OverviewTab;
  return (
    <>
      <Tabs base={applicationHref(application)} names={tabs.map(([name]) => name)} current={tab} />
      {may(application, "deployer") && <Activity project={application} />}
      <Tab application={application} />
    </>
  );
}

function describePlace({ namespace, isFoundBySite }: Application): string {
  if (!namespace) return "On the engine";
  return isFoundBySite ? "On the cluster" : `On the cluster, in the namespace ${namespace}`;
}

function lifecycleActions(application: Application): Action[] {
  const { name, namespace, services } = application;
  const lost = namespace ? " Its pods are deleted, and their files outside volumes are lost." : "";
  const changes = { start: { start: {} }, restart: { restart: {} }, stop: { stop: {} } };
  const action = (command: "start" | "restart" | "stop", verb: string, done: string): Action => ({
    verb,
    icon: command,
    subject: `application ${name}`,
    ...requires(application, "deployer"),
    done: `${done} ${name}.`,
    run: () => submit({ project: application, change: changes[command] }),
  });

  const canStart = services.some(
    ({ state, replicas, instances }) =>
      (state === "stopped" && replicas !== 0) ||
      (replicas && !instances.some((it) => it.is_running)),
  );
  const canStop = services.some(({ state }) => state !== "stopped" && state !== "completed");

  const actions: Action[] = [];
  if (canStart) actions.push(action("start", "Start", "Started"));
  if (canStop) {
    const hasJob = !namespace && services.some(({ state }) => state === "completed");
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
