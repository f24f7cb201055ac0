// The backups in the configured repository, and restoring a part of one.

import { useState } from "preact/hooks";
import type { BackupSummary } from "../../generated/schema";
import { watch } from "../api/cluster";
import { containers, diskUsage, projectOf } from "../api/engine";
import { poll, useLive } from "../api/live";
import type { Claim } from "../api/objects";
import { machineStatus } from "../api/status";
import { isShared, runCommand } from "../api/transport";
import { type Action, ActionButtons } from "../components/dialog";
import { Card, Page } from "../components/layout";
import { type Advice, Empty, Loaded, Notice } from "../components/states";
import { Status } from "../components/status";
import { type Column, NameLink, Table } from "../components/table";
import { useTask } from "../components/task";
import { count, formatAge, formatBytes } from "../format";
import { href } from "../router";

/** An entry of `isopod backup list`. */
interface Listed extends Pick<BackupSummary, "id" | "time" | "host"> {
  complete: boolean;
  sizeBytes: number;
}

/** A part of a backup. `scope` is one of `SCOPES`. */
interface Part {
  scope: string;
  name: string;
}

/** A restore, and the account of its dry run. */
interface Plan {
  id: string;
  part: Part;
  text: string;
}

const NO_REPOSITORY: Advice = {
  title: "No backup repository can be opened",
  text: "If the site has one, check its address and its disk. Otherwise set one up.",
  command: "isopod site backups set --help",
};

/** The flags of `isopod restore` that choose a part. */
const SCOPES = {
  volume: "Volume",
  project: "Compose project",
  namespace: "Namespace",
  claim: "Claim, as NAMESPACE/NAME",
};

const backups = poll("backups", 60_000, async (signal): Promise<BackupSummary[]> => {
  const invocation = { command: "backup list", flags: { format: "json" } };
  const all: Listed[] = JSON.parse(await runCommand(invocation, signal));
  return all.map((it) => ({ ...it, is_complete: it.complete, size_bytes: it.sizeBytes }));
});

const BACK_UP: Action = {
  verb: "Back up",
  icon: "backups",
  subject: "this machine",
  warning: "Containers may be paused while their volumes are read.",
  done: "The backup is complete.",
  run: () => runCommand({ command: "backup create" }),
};

export const BACKUP_COLUMNS: Column<BackupSummary>[] = [
  {
    title: "Taken",
    value: ({ time }) => -Date.parse(time),
    render: ({ id, time }) => (
      <NameLink href={isShared ? undefined : href("backups", id)} name={formatTime(time)} />
    ),
  },
  {
    title: "Status",
    width: "150px",
    render: ({ is_complete }) => (
      <Status
        health={
          is_complete ? { tone: "good", label: "Complete" } : { tone: "bad", label: "Incomplete" }
        }
      />
    ),
  },
  { title: "ID", width: "120px", render: ({ id }) => <code>{id.slice(0, 8)}</code> },
  { title: "Host", value: ({ host }) => host },
  { title: "Age", width: "120px", render: ({ time }) => formatAge(time) },
  {
    title: "Size",
    width: "110px",
    kind: "number",
    value: ({ size_bytes }) => size_bytes,
    render: ({ size_bytes }) => formatBytes(size_bytes),
  },
];

/** Returns a time that wraps only after its date. */
function formatTime(time: string): string {
  const date = new Date(time);
  return `${date.toLocaleDateString()} ${date.toLocaleTimeString().replaceAll(" ", "\u00a0")}`;
}

function BackupFailure() {
  const status = useLive(machineStatus).data?.find(({ part }) => part === "backup");
  return status?.state === "degraded" ? <Notice>{status.notes.join("\n")}</Notice> : null;
}

export function BackupsPage() {
  const live = useLive(backups);
  return (
    <Page
      title="Backups"
      summary={live.data && count(live.data.length, "backup")}
      actions={live.data && <ActionButtons actions={[BACK_UP]} />}
    >
      <BackupFailure />
      <Loaded live={live} offline={NO_REPOSITORY}>
        {(all) =>
          all.length === 0 ? (
            <Empty title="No backups yet" text="Press Back up to take the first." />
          ) : (
            <div class="card">
              <Table label="Backups" columns={BACKUP_COLUMNS} rows={all} rowKey={({ id }) => id} />
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}

/** Returns the names that exist now, by scope. A backup may hold others too. */
function useSuggestions(): Record<string, string[]> {
  const volumes = useLive(diskUsage).data?.Volumes ?? [];
  const members = useLive(containers).data ?? [];
  const claims = useLive(watch<Claim>("PersistentVolumeClaim")).data ?? [];
  const distinct = (names: string[]) => [...new Set(names)].filter(Boolean).sort();
  return {
    volume: distinct(volumes.map(({ Name }) => Name)),
    project: distinct([...members, ...volumes].map(projectOf)),
    namespace: distinct(claims.map(({ metadata }) => metadata.namespace ?? "")),
    claim: distinct(claims.map(({ metadata }) => `${metadata.namespace}/${metadata.name}`)),
  };
}

function restore(id: string, part: Part, flag: "dry-run" | "yes"): Promise<string> {
  return runCommand({
    command: "restore",
    flags: { [part.scope]: part.name, [flag]: "true" },
    operands: [id],
  });
}

async function planRestore(id: string, part: Part): Promise<Plan> {
  return { id, part, text: await restore(id, part, "dry-run") };
}

function PlanCard({ plan }: { plan: Plan }) {
  const { id, part, text } = plan;
  const action: Action = {
    verb: "Restore",
    icon: "undo",
    subject: `${part.scope} ${part.name}`,
    warning: `Whatever was written since backup ${id.slice(0, 8)} is lost where the plan says REPLACE or REMOVE.\n\n${text}`,
    isDestructive: true,
    done: `Restored ${part.scope} ${part.name}.`,
    run: () => restore(id, part, "yes"),
  };
  return (
    <Card title="Plan" aside={<ActionButtons actions={[action]} />}>
      <div class="card-body">
        <pre class="value">{text}</pre>
      </div>
    </Card>
  );
}

export function RestorePage({ id }: { id: string }) {
  const [part, setPart] = useState({ scope: "volume", name: "" });
  const plan = useTask<Plan>();
  const suggestions = useSuggestions();
  const backup = useLive(backups).data?.find((one) => one.id === id);
  const choose = (changed: Partial<typeof part>) => {
    setPart({ ...part, ...changed });
    plan.reset();
  };
  const submit = (event: Event) => {
    event.preventDefault();
    plan.run(() => planRestore(id, part));
  };
  return (
    <Page
      title={id.slice(0, 8)}
      parent={["Backups", "backups"]}
      summary={backup && `Taken on ${backup.host}, ${new Date(backup.time).toLocaleString()}`}
    >
      <Card title="Restore a part">
        <form class="card-body form" onSubmit={submit}>
          <div class="form-row">
            <label class="stacked">
              Part
              <select onChange={(event) => choose({ scope: event.currentTarget.value })}>
                {Object.entries(SCOPES).map(([scope, label]) => (
                  <option key={scope} value={scope}>
                    {label}
                  </option>
                ))}
              </select>
            </label>
            <label class="stacked">
              Name
              <input
                required
                list="names"
                onInput={(event) => choose({ name: event.currentTarget.value })}
              />
            </label>
            <datalist id="names">
              {suggestions[part.scope]?.map((name) => (
                <option key={name} value={name} />
              ))}
            </datalist>
          </div>
          <div class="actions">
            <button type="submit" disabled={plan.isRunning}>
              {plan.isRunning ? "Planning…" : "Show the plan"}
            </button>
          </div>
        </form>
      </Card>
      {plan.error && <Notice>{plan.error.message}</Notice>}
      {plan.result && <PlanCard plan={plan.result} />}
    </Page>
  );
}
