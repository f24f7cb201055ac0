// The groups of replicated volumes. Their records hold DRBD's key, so only a command reads them.

import { type Application, belongsTo } from "./applications";
import { watch } from "./cluster";
import { poll, useLive } from "./live";
import type { Claim } from "./objects";
import { commandJson } from "./transport";

const GROUP_LABEL = "isopod.io/replica-group";
const COPIES_ANNOTATION = "isopod.io/copies";
const PROVISIONER_ANNOTATION = "volume.kubernetes.io/storage-provisioner";
const PROVISIONER = "isopod.io/replicated";

/** An entry of `isopod cluster volumes list`. */
export interface ReplicaGroup {
  /** `NAMESPACE/NAME`. */
  name: string;
  /** The number of copies that have every write. It is 0 until the nodes have first connected. */
  copies: number;
  primary: string;
  standby: string;
  isCatchingUp: boolean;
  /** The sentences that `isopod status` has about it. */
  problems: string[];
}

const replicaGroups = poll("replica-groups", 5000, (signal) =>
  commandJson<ReplicaGroup[]>({ command: "cluster volumes list" }, signal),
);

export function isReplicated({ metadata: { annotations = {} } }: Claim): boolean {
  return COPIES_ANNOTATION in annotations || annotations[PROVISIONER_ANNOTATION] === PROVISIONER;
}

/** Adds the groups of their replicated volumes to applications. */
export function useWithReplicaGroups(all: Application[]): Application[] {
  const hasCluster = all.some(({ namespace }) => namespace);
  const claims = useLive(hasCluster ? watch<Claim>("PersistentVolumeClaim") : undefined).data;
  const replicated = claims?.filter(isReplicated) ?? [];
  const groupNames = (one: Application) =>
    replicated
      .filter((claim) => belongsTo(claim, one))
      .map(({ metadata }) => `${one.namespace}/${metadata.labels?.[GROUP_LABEL] ?? one.name}`);

  const isNeeded = all.some((one) => groupNames(one).length > 0);
  const { data, error } = useLive(isNeeded ? replicaGroups : undefined);
  return all.map((one) => {
    const names = groupNames(one);
    const own = data?.filter(({ name }) => names.includes(name));
    return names.length > 0 ? { ...one, replicaGroups: { data: own, error } } : one;
  });
}
