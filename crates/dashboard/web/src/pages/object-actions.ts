// Actions on Kubernetes objects.

import { commandTarget, deleteObject, patchObject } from "../api/cluster";
import { type KubeObject, referenceTo, type Workload } from "../api/objects";
import { runCommand } from "../api/transport";
import type { Action } from "../components/dialog";
import { count } from "../format";

function describe({ kind, metadata }: KubeObject): string {
  return `${kind.toLowerCase()} ${metadata.namespace}/${metadata.name}`;
}

export function deleteAction(object: KubeObject): Action {
  const podWarning = object.metadata.ownerReferences?.length
    ? "Its containers stop, and files outside persistent volumes are lost. Its workload may start another pod."
    : "Its containers stop, and files outside persistent volumes are lost. Nothing replaces it.";
  return {
    verb: "Delete",
    icon: "delete",
    subject: describe(object),
    warning: object.kind === "Pod" ? podWarning : "Its pods are deleted with it.",
    done: `Deleted ${describe(object)}.`,
    run: () => deleteObject(referenceTo(object), object.metadata.uid),
  };
}

export function workloadActions(workload: Workload): Action[] {
  const [subject, reference] = [describe(workload), referenceTo(workload)];
  const current = workload.spec.replicas ?? 1;
  const scale: Action = {
    verb: "Scale",
    icon: "scale",
    subject,
    warning: `It has ${count(current, "replica")}. A lower number deletes pods, and 0 stops it.`,
    amount: { label: "Replicas", initial: current },
    done: `Scaled ${subject}.`,
    run: (replicas) => patchObject(reference, { spec: { replicas } }, "/scale"),
  };
  const restart: Action = {
    verb: "Restart",
    icon: "restart",
    subject,
    warning: "New pods replace all of its pods, as in a rollout.",
    done: `Restarting ${subject}.`,
    run: () => {
      const annotations = { "kubectl.kubernetes.io/restartedAt": new Date().toISOString() };
      return patchObject(reference, { spec: { template: { metadata: { annotations } } } });
    },
  };
  const rollBack: Action = {
    verb: "Roll back",
    icon: "undo",
    subject,
    warning: "Pods of the previous rollout replace all of its pods.",
    done: `Rolling back ${subject}.`,
    run: () => runCommand({ command: "kubectl rollout undo", ...commandTarget(reference) }),
  };
  if (workload.kind.endsWith("Job")) return [deleteAction(workload)];
  return [
    ...(workload.kind === "DaemonSet" ? [] : [scale]),
    restart,
    rollBack,
    deleteAction(workload),
  ];
}
