// Actions on containers and on compose projects.

import { type Container, callEngine, containerName, isActive } from "../api/engine";
import type { Action } from "../components/dialog";
import { count } from "../format";

/** Calls the engine for each container, and reports a failure only when all calls have ended. */
async function callEach(containers: Container[], method: "POST" | "DELETE", suffix: string) {
  const calls = containers.map(({ Id }) => callEngine(method, `/containers/${Id}${suffix}`));
  await Promise.allSettled(calls);
  await Promise.all(calls);
}

/** Returns the actions that apply to one container, or to all of a project. */
function actionsOn(subject: string, containers: Container[]): Action[] {
  const active = containers.filter(isActive);
  const stopped = containers.filter((container) => !isActive(container));
  const amount = count(containers.length, "container");
  const start: Action = {
    verb: "Start",
    icon: "start",
    subject,
    done: `Started ${subject}.`,
    run: () => callEach(stopped, "POST", "/start"),
  };
  const restart: Action = {
    verb: "Restart",
    icon: "restart",
    subject,
    warning: "Its processes end and start again. Open connections break.",
    done: `Restarted ${subject}.`,
    run: () => callEach(active, "POST", "/restart"),
  };
  const stop: Action = {
    verb: "Stop",
    icon: "stop",
    subject,
    warning: "Its processes end. Files stay, unless a container was run with --rm.",
    done: `Stopped ${subject}.`,
    run: () => callEach(active, "POST", "/stop"),
  };
  const remove: Action = {
    verb: "Delete",
    icon: "delete",
    subject,
    warning: `This kills and removes ${amount}. Logs and files outside volumes are lost. Volumes and networks stay.`,
    done: `Deleted ${subject}.`,
    run: () => callEach(containers, "DELETE", "?force=true"),
  };
  return [...(stopped.length ? [start] : []), ...(active.length ? [restart, stop] : []), remove];
}

export function containerActions(container: Container): Action[] {
  return actionsOn(`container ${containerName(container)}`, [container]);
}

export function projectActions(project: string, containers: Container[]): Action[] {
  return actionsOn(`project ${project}`, containers);
}
