// The health of an application as a whole, and its traffic.

import type { Application, Service } from "../../api/applications";
import type { ReplicaGroup } from "../../api/replicas";
import type { Domain } from "../../api/traffic";
import { count } from "../../format";
import { type Health, isUnhealthy } from "../../health";

const DAY_MS = 86_400_000;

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
  const label = ["No copy yet", "One copy"][copies] ?? "Two copies";
  return { tone: problems.length > 0 ? "busy" : "good", label };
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

export function problemsOf(application: Application): Problem[] {
  const { record, unreadable, services, domains, jobs, replicaGroups } = application;
  const problems: Problem[] = [];
  const add = (subject: string, label: string, text: string) =>
    problems.push({ subject, health: { tone: "bad", label }, text });

  if (unreadable) add("Record", "Unreadable", unreadable);
  for (const { service, problem } of jobs ?? []) {
    if (problem) add(service, "Job", problem);
  }
  if (isAtRest(application)) return problems;

  for (const service of services) {
    const { name, health, counts } = service;
    // An exit with 0 may be a task's end. Any other service is missing from an application that runs.
    const isShort = counts && counts[0] < counts[1] && health.label !== "Exited (0)";
    if (isUnhealthy(health)) problems.push({ subject: name, health, service });
    else if (isShort) add(name, "Stopped", `${counts[0]} of ${count(counts[1], "container")} run.`);
  }
  for (const domain of domains) {
    const { text, traffic, certificate } = domain;
    if (domainHealth(domain).tone === "bad") add(text, "Down", traffic?.fault ?? "");

    const health = certificateHealth(domain);
    const error = typeof certificate === "object" ? certificate.error : undefined;
    if (isUnhealthy(health)) {
      problems.push({ subject: text, health, text: error ?? "It has no valid certificate." });
    }
  }
  for (const group of replicaGroups?.data ?? []) {
    const health = groupHealth(group);
    const text = group.problems.join("; ");
    if (isUnhealthy(health)) problems.push({ subject: `Volumes of ${group.name}`, health, text });
  }
  const last = record?.releases.at(-1);
  if (last?.outcome === "failed") add(`Release ${last.number}`, "Failed", last.cause);
  return problems;
}

export function applicationHealth(application: Application): Health {
  const { record, services, domains, jobs } = application;
  if (record?.transaction) return { tone: "busy", label: "Releasing" };
  if (problemsOf(application).length === 0) {
    if (!isAtRest(application)) return { tone: "good", label: "Healthy" };
    if (jobs?.some((job) => !job.is_suspended)) return { tone: "good", label: "Scheduled" };
    return { tone: "idle", label: services.length > 0 ? "Stopped" : "Down" };
  }

  const isServing =
    services.some(({ health }) => health.tone !== "bad" && health.tone !== "idle") &&
    !domains.some((domain) => domainHealth(domain).tone === "bad");
  return isServing ? { tone: "busy", label: "Degraded" } : { tone: "bad", label: "Failing" };
}
