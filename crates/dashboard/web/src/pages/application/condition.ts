// The health of an application as a whole, and its traffic. The server judges those of the engine,
// and the page those of a cluster, from their objects.

import type { HealthState } from "../../../generated/schema";
import type { Application, Service } from "../../api/applications";
import type { ReplicaGroup } from "../../api/replicas";
import type { Domain } from "../../api/traffic";
import { count } from "../../format";
import { type Health, isUnhealthy } from "../../health";

const DAY_MS = 86_400_000;
const UNKNOWN: Health = { tone: "busy", label: "Not known" };
const STATES: Record<HealthState, Health> = {
  healthy: { tone: "good", label: "Healthy" },
  degraded: { tone: "busy", label: "Degraded" },
  failing: { tone: "bad", label: "Failing" },
  stopped: { tone: "idle", label: "Stopped" },
  releasing: { tone: "busy", label: "Releasing" },
  unknown: UNKNOWN,
};

export interface Problem {
  subject: string;
  health: Health;
  text?: string;
  /** The service that `isopod explain` can say more about. */
  service?: Service;
}

export function certificateHealth({ certificate }: Domain): Health {
  if (!certificate) return { tone: "idle", label: "Plain HTTP" };
  if (certificate === "unknown") return { tone: "idle", label: "Not known" };
  if (!certificate.notAfter) {
    return { tone: certificate.error ? "bad" : "busy", label: "Not issued" };
  }

  const leftMs = Date.parse(certificate.notAfter) - Date.now();
  if (leftMs <= 0) return { tone: "bad", label: "Expired" };
  const label = `${count(Math.floor(leftMs / DAY_MS), "day")} left`;
  return { tone: certificate.error ? "busy" : "good", label };
}

export function domainHealth({ traffic, isInMaintenance }: Domain): Health {
  if (isInMaintenance) return { tone: "idle", label: "Maintenance" };
  if (!traffic) return { tone: "idle", label: "Not checked" };
  return traffic.fault ? { tone: "bad", label: "Down" } : { tone: "good", label: "Serving" };
}

export function groupHealth({ copies, problems }: ReplicaGroup): Health {
  const tone = problems.length > 0 ? "busy" : "good";
  if (copies === 0) return { tone, label: "No copy yet" };
  return { tone, label: copies === 1 ? "One copy" : "Two copies" };
}

/** Returns the sums of the last five minutes, unless no proxy has reported any. */
export function totalTraffic({ domains }: Application) {
  const all = domains.flatMap(({ traffic }) => traffic ?? []);
  const sum = (field: "requests" | "errors") => all.reduce((total, one) => total + one[field], 0);
  return all.length > 0 ? { requests: sum("requests"), errors: sum("errors") } : undefined;
}

/** Returns whether nothing runs, and nothing has failed. */
function isAtRest({ services }: Application): boolean {
  return services.every(({ health }) => health.tone === "idle");
}

function failure(subject: string, label: string, text: string): Problem {
  return { subject, health: { tone: "bad", label }, text };
}

function serviceProblems(service: Service): Problem[] {
  const { name, health, counts } = service;
  if (isUnhealthy(health)) return [{ subject: name, health, service }];

  // A service that has exited with 0 may be a finished task, so it is not counted as missing.
  if (!counts || health.label === "Exited (0)") return [];
  const [ready, desired] = counts;
  if (ready >= desired) return [];
  return [failure(name, "Stopped", `${ready} of ${count(desired, "container")} run.`)];
}

function domainProblems(domain: Domain): Problem[] {
  const { text, traffic, certificate } = domain;
  const problems: Problem[] = [];
  if (domainHealth(domain).tone === "bad") {
    problems.push(failure(text, "Down", traffic?.fault ?? ""));
  }

  const health = certificateHealth(domain);
  const error = typeof certificate === "object" ? certificate.error : undefined;
  if (isUnhealthy(health)) {
    problems.push({ subject: text, health, text: error ?? "It has no valid certificate." });
  }
  return problems;
}

function groupProblems(group: ReplicaGroup): Problem[] {
  const health = groupHealth(group);
  if (!isUnhealthy(health)) return [];
  return [{ subject: `Volumes of ${group.name}`, health, text: group.problems.join("; ") }];
}

function reportedProblems({ name, verdict, services }: Application): Problem[] {
  if (verdict?.error) return [{ subject: name, health: UNKNOWN, text: verdict.error.message }];
  return (verdict?.data?.faults ?? []).map(({ service, text }) => ({
    ...failure(service ?? name, "Fault", text),
    service: services.find((one) => one.name === service),
  }));
}

export function problemsOf(application: Application): Problem[] {
  if (application.verdict) return reportedProblems(application);
  const { record, unreadable, services, domains, jobs, jobsError, replicaGroups } = application;
  const problems: Problem[] = [];
  if (unreadable) problems.push(failure("Record", "Unreadable", unreadable));
  if (jobsError) problems.push({ subject: "Jobs", health: UNKNOWN, text: jobsError.message });
  for (const { service, problem } of jobs ?? []) {
    if (problem) problems.push(failure(service, "Job", problem));
  }
  // A stopped application is not expected to have containers, or to answer on its domains.
  if (isAtRest(application)) return problems;

  problems.push(
    ...services.flatMap(serviceProblems),
    ...domains.flatMap(domainProblems),
    ...(replicaGroups?.data ?? []).flatMap(groupProblems),
  );
  if (replicaGroups?.error) {
    problems.push({ subject: "Volumes", health: UNKNOWN, text: replicaGroups.error.message });
  }
  const last = record?.releases.at(-1);
  if (last?.outcome === "failed") {
    problems.push(failure(`Release ${last.number}`, "Failed", last.cause));
  }
  return problems;
}

export function applicationHealth(application: Application): Health {
  const { verdict, record, services, domains, jobs } = application;
  if (verdict?.error) return UNKNOWN;
  if (verdict) return verdict.data ? STATES[verdict.data.state] : { tone: "idle", label: "Down" };

  if (record?.transaction) return STATES.releasing;
  const problems = problemsOf(application);
  if (problems.length === 0) {
    if (!isAtRest(application)) return STATES.healthy;
    if (jobs?.some((job) => !job.is_suspended)) return { tone: "good", label: "Scheduled" };
    return { tone: "idle", label: services.length > 0 ? "Stopped" : "Down" };
  }
  if (problems.every(({ health }) => health === UNKNOWN)) return UNKNOWN;

  const isServing =
    services.some(({ health }) => health.tone !== "bad" && health.tone !== "idle") &&
    !domains.some((domain) => domainHealth(domain).tone === "bad");
  return isServing ? STATES.degraded : STATES.failing;
}
