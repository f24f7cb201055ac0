// The list of nodes with their load, and one node with its graphs and pods.

import { metricsSample, nodeMetrics, nodes, objectUsage, watch } from "../api/cluster";
import { useLive } from "../api/live";
import {
  type Node,
  nodeAddress,
  nodeHealth,
  nodeRole,
  type Pod,
  parseQuantity,
  referenceTo,
} from "../api/objects";
import type { Sample } from "../api/usage";
import { UsageCharts } from "../components/charts";
import { Card, Facts, Labels, Meter, Page } from "../components/layout";
import { Empty, Loaded, NO_CLUSTER } from "../components/states";
import { Diagnosis } from "../components/status";
import { type Column, Table, useFilter } from "../components/table";
import { count, formatAge, formatBytes } from "../format";
import { ObjectPage, objectColumns, uidOf } from "./object";
import { PodTable } from "./pods";

const shared = objectColumns(nodeHealth);

function cores(node: Node): number {
  return parseQuantity(node.status?.allocatable?.cpu);
}

function memoryBytes(node: Node): number {
  return parseQuantity(node.status?.allocatable?.memory);
}

function nodeColumns(samples: Map<string, Sample>): Column<Node>[] {
  const load = (
    title: string,
    read: (sample: Sample) => number,
    capacity: (node: Node) => number,
    format: (amount: number) => string,
  ): Column<Node> => {
    const fraction = (node: Node) => {
      const sample = samples.get(node.metadata.name);
      return sample && capacity(node) > 0 ? read(sample) / capacity(node) : -1;
    };
    const render = (node: Node) => {
      const total = format(capacity(node));
      if (fraction(node) < 0) return <span class="muted">{total}</span>;
      return (
        <Meter
          fraction={fraction(node)}
          label={`${Math.round(fraction(node) * 100)}% of ${total}`}
        />
      );
    };
    return { title, width: "210px", value: fraction, render };
  };
  return [
    shared.name,
    { ...shared.status, width: "180px" },
    { title: "Role", width: "90px", value: nodeRole },
    { title: "Address", width: "140px", value: nodeAddress },
    load(
      "CPU",
      (sample) => sample.cores,
      cores,
      (amount) => count(amount, "core"),
    ),
    load("Memory", (sample) => sample.memoryBytes, memoryBytes, formatBytes),
  ];
}

export function NodesPage() {
  const live = useLive(nodes);
  const metrics = useLive(nodeMetrics).data?.items ?? [];
  const samples = new Map(metrics.map((one) => [one.metadata.name, metricsSample(one)]));
  const { field, matches } = useFilter("Filter nodes");
  const isShown = (node: Node) =>
    matches(node.metadata.name, nodeRole(node), nodeAddress(node), nodeHealth(node).label);
  return (
    <Page title="Nodes" summary={live.data && count(live.data.length, "node")} actions={field}>
      <Loaded live={live} offline={NO_CLUSTER}>
        {(all) =>
          all.length === 0 ? (
            <Empty
              title="No nodes"
              text="Join a machine to the cluster."
              command="sudo isopod agent --server URL --token TOKEN"
            />
          ) : (
            <div class="card">
              <Table
                label="Nodes"
                columns={nodeColumns(samples)}
                rows={all.filter(isShown)}
                rowKey={uidOf}
              />
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}

export function NodePage({ name }: { name: string }) {
  return (
    <ObjectPage reference={{ kind: "Node", name }} parent={["Nodes", "nodes"]} health={nodeHealth}>
      {(node) => <NodeOverview node={node} />}
    </ObjectPage>
  );
}

function NodeOverview({ node }: { node: Node }) {
  const pods = useLive(watch<Pod>("Pod", undefined, `spec.nodeName=${node.metadata.name}`));
  const info = node.status?.nodeInfo;
  const facts = {
    Role: nodeRole(node),
    Address: nodeAddress(node),
    Allocatable: `${count(cores(node), "core")}, ${formatBytes(memoryBytes(node))}`,
    System: info?.osImage,
    Kernel: info?.kernelVersion,
    Kubernetes: info?.kubeletVersion,
    Joined: formatAge(node.metadata.creationTimestamp),
  };
  return (
    <>
      <Diagnosis health={nodeHealth(node)} of={referenceTo(node)} />
      <UsageCharts source={objectUsage(referenceTo(node))} />
      <Card title="Pods">
        <Loaded live={pods}>{(all) => <PodTable rows={all} empty="No pod runs here." />}</Loaded>
      </Card>
      <div class="columns">
        <Card title="Details">
          <Facts facts={facts} />
        </Card>
        <Labels labels={node.metadata.labels} />
      </div>
    </>
  );
}
