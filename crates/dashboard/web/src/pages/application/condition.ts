// The words and colours for the server's verdicts.

import type { DomainHealth, HealthState, ServiceState } from "../../../generated/schema";
import type { Application } from "../../api/applications";
import { count } from "../../format";
import type { Health } from "../../health";

const DAY_MS = 86_400_000;

export const STATES: Record<HealthState | ServiceState, Health> = {
  healthy: { tone: "good", label: "Healthy" },
  running: { tone: "good", label: "Running" },
  starting: { tone: "busy", label: "Starting" },
  releasing: { tone: "busy", label: "Releasing" },
  degraded: { tone: "busy", label: "Degraded" },
  unknown: { tone: "busy", label: "Not known" },
  failing: { tone: "bad", label: "Failing" },
  stopped: { tone: "idle", label: "Stopped" },
  down: { tone: "idle", label: "Down" },
  completed: { tone: "idle", label: "Completed" },
  scheduled: { tone: "idle", label: "On a schedule" },
};

export function certificateHealth({ url, certificate }: DomainHealth): Health {
  if (!certificate) return { tone: "idle", label: /^https/.test(url) ? "Not known" : "Plain HTTP" };
  const { not_after, failure } = certificate;
  if (!not_after) return { tone: failure ? "bad" : "busy", label: "Not issued" };

  const leftMs = Date.parse(not_after) - Date.now();
  if (leftMs <= 0) return { tone: "bad", label: "Expired" };
  const label = `${count(Math.floor(leftMs / DAY_MS), "day")} left`;
  return { tone: failure ? "busy" : "good", label };
}

export function domainHealth({ traffic }: DomainHealth): Health {
  if (!traffic) return { tone: "idle", label: "Not checked" };
  if (traffic.is_in_maintenance) return { tone: "idle", label: "Maintenance" };
  return traffic.is_down ? { tone: "bad", label: "Down" } : { tone: "good", label: "Serving" };
}

/** Returns the sums of the last five minutes, unless no proxy has reported any. */
export function totalTraffic({ domains }: Application) {
  const all = domains.flatMap(({ traffic }) => traffic ?? []);
  const sum = (field: "requests" | "errors") => all.reduce((total, one) => total + one[field], 0);
  return all.length > 0 ? { requests: sum("requests"), errors: sum("errors") } : undefined;
}
