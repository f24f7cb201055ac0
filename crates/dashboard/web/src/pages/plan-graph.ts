// A saved infra plan, read from `isopod infra show -json` and `isopod infra graph`.

import { runCommand } from "../api/transport";
import type { FieldChange } from "../components/changes";
import type { Edge } from "../components/graph-layout";

export type PlannedAction =
  "create" | "update" | "replace" | "delete" | "read" | "forget" | "no-op";

export interface Instance {
  address: string;
  action: PlannedAction;
  changes: FieldChange[];
}

export interface Plan {
  /** The instances of each resource, by its address without keys. */
  resources: Map<string, Instance[]>;
  /** From each dependency to its dependent. */
  edges: Edge[];
}

type Attributes = Record<string, unknown>;

/** A mirror of a value's structure, with `true` for each marked part. */
type Marks = Attributes | boolean | undefined;

interface ResourceChange {
  address: string;
  deposed?: string;
  change: {
    actions: PlannedAction[];
    before: Attributes | null;
    after: Attributes | null;
    after_unknown?: Marks;
    before_sensitive?: Marks;
    after_sensitive?: Marks;
  };
}

export async function loadPlan(signal: AbortSignal): Promise<Plan> {
  const [json, dot] = await Promise.all(
    ["infra show -json", "infra graph"].map((command) => runCommand({ command }, signal)),
  );
  const changes: ResourceChange[] = JSON.parse(json ?? "{}").resource_changes ?? [];
  const resources = new Map<string, Instance[]>();
  for (const { address, deposed, change } of changes) {
    const resource = address.replace(/\[(\d+|"(\\.|[^"\\])*")\]/g, "");
    const instances = resources.get(resource) ?? [];
    const action = change.actions.length > 1 ? "replace" : (change.actions[0] ?? "no-op");
    instances.push({
      address: deposed ? `${address} (deposed)` : address,
      action,
      changes: changedAttributes(change),
    });
    resources.set(resource, instances);
  }
  const edges: Edge[] = [];
  for (const [, dependent = "", dependency = ""] of dot?.matchAll(/"(.+)" -> "(.+)"/g) ?? []) {
    edges.push([dependency, dependent]);
    // A data source that was read while planning has no change, and still links the others.
    for (const address of [dependency, dependent])
      resources.set(address, resources.get(address) ?? []);
  }
  return { resources, edges };
}

function changedAttributes(change: ResourceChange["change"]): FieldChange[] {
  const { before, after, after_unknown, before_sensitive, after_sensitive } = change;
  const fields = Object.keys({ ...before, ...after, ...(after_unknown as Attributes) }).sort();
  return fields.flatMap((field) => {
    const [old, planned] = [before, after].map((values) =>
      JSON.stringify(values?.[field] ?? undefined),
    );
    const isUnknown = isMarked(after_unknown, field);
    if (old === planned && !isUnknown) return [];
    const isSensitive = isMarked(before_sensitive, field) || isMarked(after_sensitive, field);
    const hide = (text: string | undefined) => text && (isSensitive ? "(sensitive)" : text);
    const known = planned && isUnknown ? `${planned} (partly known after apply)` : planned;
    return [
      {
        field,
        before: hide(old),
        after: hide(known ?? (isUnknown ? "(known after apply)" : undefined)),
      },
    ];
  });
}

/** Reports whether any part of an attribute is marked. */
function isMarked(marks: Marks, field: string): boolean {
  const hasMark = (value: unknown): boolean =>
    value === true || Object.values(value ?? {}).some(hasMark);
  return hasMark(typeof marks === "object" ? marks[field] : marks);
}
