// The list of pods, and one pod with its graphs, log and terminal.

import { useState } from "preact/hooks";
import { objectPath, objectUsage, podLogs, pods } from "../api/cluster";
import { useLive } from "../api/live";
import {
  type Pod,
  podHealth,
  podOwner,
  podRestarts,
  type Reference,
  referenceTo,
} from "../api/objects";
import { podShell } from "../api/shell";
import { UsageCharts } from "../components/charts";
import { ActionButtons } from "../components/dialog";
import { Card, Facts, Labels, Page, Tabs } from "../components/layout";
import { Logs } from "../components/logs";
import { Empty, Loaded, NO_CLUSTER } from "../components/states";
import { Diagnosis } from "../components/status";
import { type Column, Table, useFilter } from "../components/table";
import { Terminal } from "../components/terminal";
import { count, formatAge, formatNumber } from "../format";
import { objectHref } from "../router";
import { Events, ObjectLink, ObjectPage, objectColumns, uidOf } from "./object";
import { deleteAction } from "./object-actions";

const shared = objectColumns(podHealth);
const COLUMNS: Column<Pod>[] = [
  shared.name,
  shared.namespace,
  shared.status,
  { title: "Node", width: "12%", value: ({ spec }) => spec.nodeName ?? "" },
  { title: "Restarts", width: "100px", kind: "number", value: podRestarts },
  shared.created,
  {
    title: "Actions",
    width: "56px",
    kind: "actions",
    render: (pod) => <ActionButtons compact actions={[deleteAction(pod)]} />,
  },
];

export function PodTable({ rows, empty }: { rows: Pod[]; empty?: string }) {
  return <Table label="Pods" columns={COLUMNS} rows={rows} rowKey={uidOf} empty={empty} />;
}

export function PodsPage() {
  const live = useLive(pods);
  const { field, query, matches } = useFilter("Filter pods");
  const isShown = (pod: Pod) =>
    matches(pod.metadata.name, pod.metadata.namespace, pod.spec.nodeName, podHealth(pod).label);
  const shown = live.data?.filter(isShown) ?? [];
  const part = query ? `${formatNumber(shown.length)} of ` : "";
  return (
    <Page title="Pods" summary={live.data && part + count(live.data.length, "pod")} actions={field}>
      <Loaded live={live} offline={NO_CLUSTER}>
        {(all) =>
          all.length === 0 ? (
            <Empty
              title="No pods"
              text="Deploy a compose project or a folder of manifests."
              command="isopod up --cluster"
            />
          ) : (
            <div class="card">
              <PodTable rows={shown} />
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}

export function PodPage({ reference, tab }: { reference: Reference; tab?: string }) {
  return (
    <ObjectPage
      reference={reference}
      parent={["Pods", "pods"]}
      health={podHealth}
      actions={(pod) => [deleteAction(pod)]}
    >
      {(pod) => (
        <>
          <Tabs
            base={objectHref(reference) ?? ""}
            names={["Overview", "Logs", "Terminal"]}
            current={tab}
          />
          {tab ? (
            <PodConsole pod={pod} isTerminal={tab === "terminal"} />
          ) : (
            <PodOverview pod={pod} />
          )}
        </>
      )}
    </ObjectPage>
  );
}

function PodConsole({ pod, isTerminal }: { pod: Pod; isTerminal: boolean }) {
  const names = [...pod.spec.containers, ...(pod.spec.initContainers ?? [])].map(
    ({ name }) => name,
  );
  const [container, setContainer] = useState(names[0] ?? "");
  const chooser = names.length > 1 && (
    <select
      aria-label="Container"
      value={container}
      onChange={(event) => setContainer(event.currentTarget.value)}
    >
      {names.map((name) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  if (!isTerminal) {
    return (
      <Logs key={container} source={podLogs(referenceTo(pod), container)}>
        {chooser}
      </Logs>
    );
  }
  const shell = podShell(objectPath(referenceTo(pod)), container);
  return (
    <Terminal key={container} shell={shell}>
      {chooser}
    </Terminal>
  );
}

function PodOverview({ pod }: { pod: Pod }) {
  const { metadata, spec, status } = pod;
  const owner = podOwner(pod);
  const facts = {
    Namespace: metadata.namespace,
    [owner?.kind ?? "Owner"]: owner && <ObjectLink to={owner} />,
    Node: spec.nodeName && <ObjectLink to={{ kind: "Node", name: spec.nodeName }} />,
    Address: status?.podIP,
    Containers: spec.containers.map(({ name, image }) => `${name} (${image})`).join("\n"),
    Restarts: podRestarts(pod),
    Created: formatAge(metadata.creationTimestamp),
  };
  return (
    <>
      <Diagnosis health={podHealth(pod)} of={referenceTo(pod)} />
      {status?.phase === "Running" && <UsageCharts source={objectUsage(referenceTo(pod))} />}
      <div class="columns">
        <Card title="Details">
          <Facts facts={facts} />
        </Card>
        <Labels labels={metadata.labels} />
      </div>
      <Events object={pod} />
    </>
  );
}
