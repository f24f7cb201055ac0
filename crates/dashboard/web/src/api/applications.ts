// The applications of the engine and of the cluster, in one shape.

import type { AppHealth, Job } from "../../generated/schema";
import { type Health, severity } from "../health";
import { certificateOf, clusterCertificates } from "./certificates";
import { useWorkloads, watch } from "./cluster";
import {
  type Container,
  containerHealth,
  containerName,
  containers,
  projectOf,
  serviceOf,
} from "./engine";
import { type Live, useLive } from "./live";
import {
  type Ingress,
  type KubeObject,
  type Reference,
  referenceTo,
  replicaCounts,
  type Workload,
  workloadHealth,
  workloadImages,
} from "./objects";
import {
  type ApplicationRecord,
  currentRelease,
  decodeRecord,
  engineRecords,
  recordSecrets,
  type UnreadableRecord,
} from "./records";
import type { ReplicaGroup } from "./replicas";
import { session } from "./session";
import { type ProjectName, projectKey, verdicts } from "./site";
import { type Domain, engineDomains, ingressRoutes } from "./traffic";
import { hasStatus } from "./transport";

const PROJECT_LABEL = "isopod.io/project";
const WORKLOAD_LABEL = "isopod.io/workload";
const SCHEDULE_LABEL = "io.isopod.compose.schedule";
const LOOPBACK = /^https:\/\/(127\.0\.0\.1|localhost|\[::1\])(:|$)/;
const COMPLETED: Health = { tone: "idle", label: "Completed" };
const STOPPED: Health = { tone: "idle", label: "Stopped" };
const SCHEDULED: Health = { tone: "idle", label: "On a schedule" };

export interface Service {
  name: string;
  health: Health;
  /** The ready and the desired instances. A job has none. */
  counts?: [number, number];
  image: string;
  /** Its workload, or its least healthy container. */
  object?: Reference;
  /** Whether it has a schedule. Its health then depends on its runs, which `jobs ls` reports. */
  isScheduled?: boolean;
}

export interface Application extends ProjectName {
  /** Absent on Docker's engine, and for a user who may not read it. */
  record?: ApplicationRecord;
  /** The reason why the record cannot be read. */
  unreadable?: string;
  /** The record on this machine's engine, which has the application's variables and backups. */
  localRecord?: ApplicationRecord;
  services: Service[];
  domains: Domain[];
  /** The server's verdict, on the engine. It has no data for an application that is down. */
  verdict?: Live<AppHealth>;
  jobs?: Job[];
  /** The reason why its jobs cannot be listed. */
  jobsError?: Error;
  /** Absent unless it has replicated volumes. */
  replicaGroups?: Live<ReplicaGroup[]>;
}

export function belongsTo({ metadata }: KubeObject, { name, namespace }: ProjectName): boolean {
  return metadata.namespace === namespace && metadata.labels?.[PROJECT_LABEL] === name;
}

/** Returns whether a source has answered or failed, and so is no longer loading. */
function isSettled({ data, error }: Live<unknown>): boolean {
  return Boolean(data ?? error);
}

/** Returns the applications of the engine and the cluster. It fails only if neither answers. */
export function useApplications(): Live<Application[]> {
  const places = [useEngineApplications(), useClusterApplications()];
  const data = places.flatMap(({ data }) => data ?? []);
  if (!places.every(isSettled) && data.length === 0) return {};
  if (!places.some(({ data }) => data)) return { error: places[0]?.error };

  // A place that has never answered does not run, which is no fault.
  return { data, error: places.find(({ data, error }) => data && error)?.error };
}

/** With `only`, the server judges no other application, so only that one is returned. */
export function useEngineApplications(only?: string): Live<Application[]> {
  const all = useLive(containers);
  const records = useLive(engineRecords);
  const domains = useLive(all.data && engineDomains);
  const judged = useLive(all.data && verdicts(only));
  if (!all.data || ![records, domains, judged].every(isSettled)) {
    return { error: all.error };
  }

  const names = new Set(all.data.map(projectOf).filter(Boolean));
  for (const entry of records.data ?? []) {
    if ("unreadable" in entry || entry.place === "engine") names.add(entry.name);
  }
  const describe = (name: string): Application => {
    const entry = records.data?.find((one) => one.name === name);
    const localRecord = entry && "place" in entry ? entry : undefined;
    const record = localRecord?.place === "engine" ? localRecord : undefined;
    const members = all.data?.filter((one) => projectOf(one) === name && serviceOf(one)) ?? [];
    const verdict = { data: judged.data?.find((one) => one.name === name), error: judged.error };
    const services = engineServices(members, record);
    // A container that had to be killed at a stop has not failed.
    const atRest = (one: Service) =>
      one.health.tone === "bad" ? { ...one, health: STOPPED } : one;
    return {
      name,
      verdict,
      record,
      unreadable: entry && "unreadable" in entry ? entry.unreadable : undefined,
      localRecord,
      services: verdict.data?.state === "stopped" ? services.map(atRest) : services,
      domains: domains.data?.filter(({ route }) => route.startsWith(`${name}/`)) ?? [],
    };
  };
  const data = [...names].filter((name) => !only || name === only).map(describe);
  return { data, error: all.error ?? records.error ?? domains.error };
}

function engineServices(members: Container[], record?: ApplicationRecord): Service[] {
  const recorded = currentRelease(record)?.services ?? {};
  const names = new Set([...members.map(serviceOf), ...Object.keys(recorded)]);
  return [...names].map((name): Service => {
    const summary = Object.hasOwn(recorded, name) ? recorded[name] : undefined;
    const own = members.filter((one) => serviceOf(one) === name);
    const [worst] = own.sort((a, b) =>
      severity(containerHealth(a)).localeCompare(severity(containerHealth(b))),
    );
    const image = summary?.image ?? worst?.Image ?? "";
    if (!worst) {
      const isExpected = summary?.replicas && !summary.is_job;
      return { name, image, health: { tone: isExpected ? "bad" : "idle", label: "No container" } };
    }

    const object = { kind: "container", name: containerName(worst) };
    if (worst.Labels?.[SCHEDULE_LABEL]) {
      return { name, image, object, health: SCHEDULED, isScheduled: true };
    }

    const health = containerHealth(worst);
    if (summary?.is_job) {
      return { name, image, object, health: health.label === "Exited (0)" ? COMPLETED : health };
    }
    const ready = own.filter((one) => containerHealth(one).tone === "good").length;
    return { name, image, object, health, counts: [ready, own.length] };
  });
}

export function useClusterApplications(): Live<Application[]> {
  const server = useLive(session).data?.cluster?.server ?? "";
  const local = useLive(engineRecords).data;
  const workloads = useWorkloads();
  const secrets = useLive(recordSecrets);
  const ingresses = useLive(watch<Ingress>("Ingress"));
  const labelled = ingresses.data?.filter(({ metadata }) => metadata.labels?.[PROJECT_LABEL]) ?? [];
  const domainsOf = useIngressDomains(labelled);
  if (!workloads.data || !isSettled(secrets) || !isSettled(ingresses)) {
    return { error: workloads.data ? undefined : workloads.error };
  }

  const found = new Map<string, Application>();
  const applicationOf = ({ metadata: { namespace, labels } }: KubeObject) => {
    const name = labels?.[PROJECT_LABEL];
    if (!name) return undefined;
    const key = projectKey({ name, namespace });
    if (!found.has(key)) found.set(key, { name, namespace, services: [], domains: [] });
    return found.get(key);
  };
  for (const secret of secrets.data ?? []) {
    const application = applicationOf(secret);
    if (!application) continue;
    const record = decodeRecord(secret);
    if (typeof record === "string") application.unreadable = record;
    else application.record = record;
  }
  // A workload with an owner, such as a CronJob's Job, is not a service of its own.
  for (const workload of workloads.data.filter(({ metadata }) => !metadata.ownerReferences)) {
    const application = applicationOf(workload);
    application?.services.push(clusterService(workload, application.record));
  }
  for (const ingress of labelled) applicationOf(ingress)?.domains.push(...domainsOf(ingress));

  // A remote cluster may have a different application of the same name as a local record.
  if (LOOPBACK.test(server)) attachLocalRecords(found, local ?? []);

  // A user who may not read Secrets or Ingresses still gets the applications, without those parts.
  const errors = [workloads.error, secrets.error, ingresses.error];
  return { data: [...found.values()], error: errors.find((it) => it && !hasStatus(it, 403)) };
}

/** Gives the cluster's applications, by project key, the records that the engine has of them. */
function attachLocalRecords(
  applications: Map<string, Application>,
  entries: (ApplicationRecord | UnreadableRecord)[],
): void {
  for (const entry of entries) {
    if (!("place" in entry) || entry.place === "engine" || !entry.place.cluster) continue;
    const application = applications.get(projectKey({ ...entry.place.cluster, name: entry.name }));
    if (application) application.localRecord = entry;
  }
}

function clusterService(workload: Workload, record?: ApplicationRecord): Service {
  const name = workload.metadata.labels?.[WORKLOAD_LABEL] ?? workload.metadata.name;
  const common = { name, image: workloadImages(workload), object: referenceTo(workload) };
  const health = workloadHealth(workload);
  if (workload.kind === "CronJob") return { ...common, health: SCHEDULED, isScheduled: true };
  if (workload.kind === "Job") return { ...common, health };

  // A service that has run once is a Deployment whose pod is no longer ready.
  return currentRelease(record)?.services[name]?.is_job
    ? { ...common, health: COMPLETED }
    : { ...common, health, counts: replicaCounts(workload) };
}

function useIngressDomains(all: Ingress[]): (ingress: Ingress) => Domain[] {
  const routes = useLive(all.length > 0 ? ingressRoutes : undefined);
  const certificates = useLive(all.length > 0 ? clusterCertificates : undefined).data;

  return (ingress) => {
    const { metadata, spec } = ingress;
    const route = `${metadata.namespace}/${metadata.name}`;
    const describe = (host: string, path: string): Domain => {
      const certificate = certificateOf(ingress, host, certificates);
      const traffic = routes.data?.find((it) => it.name === route && it.place === host + path);
      // A wildcard host or a path that is a pattern gives no address to link to.
      const isOneName = /^[\w.-]+$/.test(host) && path.startsWith("/");
      return {
        route,
        text: (host || "any domain") + (path === "/" ? "" : path),
        url: isOneName ? `${certificate ? "https" : "http"}://${host}${path}` : undefined,
        certificate,
        traffic: routes.error ? undefined : traffic,
        isInMaintenance: traffic?.ownAnswer === "maintenance",
      };
    };
    return (spec.rules ?? []).flatMap(
      ({ host = "", http }) => http?.paths.map(({ path = "/" }) => describe(host, path)) ?? [],
    );
  };
}
