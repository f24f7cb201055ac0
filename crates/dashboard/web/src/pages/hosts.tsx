// The versions on each machine, and the progress of updates.

import { nodes } from "../api/cluster";
import { poll, useLive } from "../api/live";
import { type Node, nodeHealth, referenceTo } from "../api/objects";
import { commandJson, request } from "../api/transport";
import { Card, Facts, Meter, Page } from "../components/layout";
import { Loaded, NO_CLUSTER } from "../components/states";
import { Status } from "../components/status";
import { type Column, NameLink, Table } from "../components/table";
import { count } from "../format";
import { type Health, severity, type Tone } from "../health";
import { objectHref } from "../router";

interface Upgrade {
  id: string;
  target: { binary?: { version: string }; osImage?: string };
  phase: keyof typeof PHASES;
  total: number;
  error: string | null;
}

interface Machine {
  name: string;
  report: {
    binary: { version: string };
    os: { version: string; state: string } | null;
    outcome: { step: string; error: string | null } | null;
  };
  step: { id: string; upgrade: string; isVerified: boolean } | null;
}

/** A row of `isopod host status`. */
interface Slot {
  slot: string;
  version: string;
  state: string;
  running: boolean;
  next: boolean;
}

/** A witness has a machine but no node, and a foreign kubelet has only a node. */
interface Host {
  name: string;
  node?: Node;
  machine?: Machine;
}

const PHASES = {
  upgrading: { tone: "busy", label: "Upgrading" },
  "rolling-back": { tone: "bad", label: "Rolling back" },
  complete: { tone: "good", label: "Complete" },
  "rolled-back": { tone: "bad", label: "Rolled back" },
} satisfies Record<string, Health>;

const SLOT_TONES: Record<string, Tone> = { good: "good", rejected: "bad" };

const upgrades = poll("upgrade", 3000, (signal) =>
  request<{ upgrade: Upgrade | null; machines: Machine[] }>("cluster/v1-isopod/upgrade", {
    signal,
  }),
);

const slots = poll("host-status", 10_000, (signal) =>
  commandJson<Slot[]>({ command: "host status" }, signal),
);

const SLOT_COLUMNS: Column<Slot>[] = [
  { title: "Slot", value: ({ slot }) => slot },
  { title: "Release", value: ({ version }) => version },
  {
    title: "State",
    render: ({ state }) => <Status health={{ tone: SLOT_TONES[state] ?? "busy", label: state }} />,
  },
  {
    title: "Boot",
    render: ({ running, next }) =>
      [running && "running", next && "boots next"].filter(Boolean).join(", "),
  },
];

function hostColumns(upgrade: Upgrade | null | undefined): Column<Host>[] {
  return [
    {
      title: "Name",
      value: ({ name }) => name,
      render: ({ name, node }) => (
        <NameLink href={node && objectHref(referenceTo(node))} name={name} />
      ),
    },
    {
      title: "Status",
      width: "180px",
      value: ({ node }) => (node ? severity(nodeHealth(node)) : ""),
      render: ({ node }) => node && <Status health={nodeHealth(node)} of={referenceTo(node)} />,
    },
    { title: "isopod", width: "100px", value: isopodVersion },
    { title: "System", width: "26%", value: system },
    { title: "Kernel", value: ({ node }) => node?.status?.nodeInfo?.kernelVersion ?? "" },
    {
      title: "Update",
      width: "150px",
      render: ({ machine }) => {
        const health = machine && upgrade ? stepHealth(machine, upgrade) : undefined;
        return health && <Status health={health} />;
      },
    },
  ];
}

function isopodVersion({ node, machine }: Host): string {
  return machine?.report.binary.version ?? node?.metadata.annotations?.["isopod.io/version"] ?? "";
}

function system({ node, machine }: Host): string {
  const os = machine?.report.os;
  if (!os) return node?.status?.nodeInfo?.osImage ?? "";
  return `isopod OS ${os.version}${os.state === "trial" ? " (on trial)" : ""}`;
}

function stepHealth({ step, report: { outcome } }: Machine, upgrade: Upgrade): Health | undefined {
  if (step?.upgrade !== upgrade.id) return undefined;
  if (outcome?.step === step.id && outcome.error) return { tone: "bad", label: "Failed" };
  if (upgrade.phase.startsWith("roll")) return { tone: "idle", label: PHASES[upgrade.phase].label };
  return step.isVerified ? { tone: "good", label: "Updated" } : { tone: "busy", label: "Updating" };
}

function hostsOf(allNodes: Node[], machines: Machine[]): Host[] {
  const hosts = new Map<string, Host>(
    allNodes.map((node) => [node.metadata.name, { name: node.metadata.name, node }]),
  );
  for (const machine of machines)
    hosts.set(machine.name, { ...hosts.get(machine.name), name: machine.name, machine });
  return [...hosts.values()];
}

export function HostsPage() {
  const live = useLive(nodes);
  const { data: overview, error } = useLive(upgrades);
  const ownSlots = useLive(slots).data;
  const machines = overview?.machines ?? [];
  return (
    <Page title="Hosts" summary="Versions and updates of each machine">
      {ownSlots && (
        <Card title="Releases on this machine">
          <Table label="Slots" columns={SLOT_COLUMNS} rows={ownSlots} rowKey={({ slot }) => slot} />
        </Card>
      )}
      <Loaded live={live} offline={NO_CLUSTER}>
        {(all) => (
          <>
            <div class="card">
              <Table
                label="Hosts"
                columns={hostColumns(overview?.upgrade)}
                rows={hostsOf(all, machines)}
                rowKey={({ name }) => name}
                empty="The cluster has no machines."
              />
            </div>
            {overview && <UpgradeCard upgrade={overview.upgrade} machines={machines} />}
            {error && <p class="muted">Cannot read the state of upgrades: {error.message}</p>}
          </>
        )}
      </Loaded>
    </Page>
  );
}

function UpgradeCard({ upgrade, machines }: { upgrade: Upgrade | null; machines: Machine[] }) {
  if (!upgrade) {
    return (
      <Card title="Latest upgrade">
        <p class="note">
          None yet. <code>isopod cluster upgrade</code> updates one machine at a time.
        </p>
      </Card>
    );
  }
  const { target, total } = upgrade;
  const done = machines.filter(
    ({ step }) => step?.upgrade === upgrade.id && step.isVerified,
  ).length;
  const facts = {
    Target: target.osImage ?? `isopod ${target.binary?.version}`,
    Progress: !upgrade.phase.startsWith("roll") && (
      <Meter fraction={done / total} label={`${done} of ${count(total, "machine")}`} />
    ),
    Failure: upgrade.error,
  };
  return (
    <Card title="Latest upgrade" aside={<Status health={PHASES[upgrade.phase]} />}>
      <Facts facts={facts} />
    </Card>
  );
}
