// One container: its graphs and facts, its log, and a terminal.

import {
  type Container,
  containerDetails,
  containerHealth,
  containerLogs,
  containerName,
  containers,
  containerUsage,
  projectOf,
} from "../api/engine";
import { useLive } from "../api/live";
import { containerShell } from "../api/shell";
import { UsageCharts } from "../components/charts";
import { ActionButtons } from "../components/dialog";
import { Card, Facts, Labels, Page, Tabs } from "../components/layout";
import { Logs } from "../components/logs";
import { Empty, Loaded, NO_ENGINE } from "../components/states";
import { Diagnosis, Status } from "../components/status";
import { Terminal } from "../components/terminal";
import { formatAge } from "../format";
import { href } from "../router";
import { containerActions } from "./container-actions";
import { portLinks, useDomainLinks } from "./containers";

export function ContainerPage({ name, tab }: { name: string; tab?: string }) {
  const live = useLive(containers);
  const container = live.data?.find((one) => containerName(one) === name);
  return (
    <Page
      title={name}
      parent={["Containers", "containers"]}
      badge={container && <Status health={containerHealth(container)} />}
      actions={container && <ActionButtons actions={containerActions(container)} />}
    >
      <Loaded live={live} offline={NO_ENGINE}>
        {() =>
          container ? (
            <>
              <Tabs
                base={href("containers", name)}
                names={["Overview", "Logs", "Terminal"]}
                current={tab}
              />
              <ContainerTab container={container} tab={tab} />
            </>
          ) : (
            <Empty title="This container does not exist" text="It was deleted or renamed." />
          )
        }
      </Loaded>
    </Page>
  );
}

function ContainerTab({ container, tab }: { container: Container; tab?: string }) {
  const { Id } = container;
  const details = useLive(containerDetails(Id)).data;
  const domains = useDomainLinks(container);
  const isRunning = container.State === "running";
  if (tab === "logs") return <Logs source={details && containerLogs(Id, details.Config.Tty)} />;
  if (tab === "terminal") {
    return isRunning ? (
      <Terminal key={Id} shell={containerShell(Id)} />
    ) : (
      <Empty title="The container is not running" text="Start it to open a terminal." />
    );
  }
  const networks = Object.entries(details?.NetworkSettings.Networks ?? {});
  const facts = {
    ID: Id.slice(0, 12),
    Status: container.Status,
    Image: container.Image,
    Command: <code>{container.Command}</code>,
    Project: projectOf(container),
    Domains: domains,
    Ports: portLinks(container),
    Networks: networks.map(([network, { IPAddress }]) => `${network} ${IPAddress}`).join("\n"),
    Mounts: container.Mounts?.map((one) => `${one.Name || one.Source} → ${one.Destination}`).join(
      "\n",
    ),
    Restarts: details?.RestartCount,
    Created: formatAge(container.Created),
  };
  return (
    <>
      <Diagnosis
        health={containerHealth(container)}
        of={{ kind: "container", name: containerName(container) }}
      />
      {isRunning && <UsageCharts source={containerUsage(Id)} />}
      <div class="columns">
        <Card title="Details">
          <Facts facts={facts} />
        </Card>
        <Labels labels={container.Labels} />
      </div>
    </>
  );
}
