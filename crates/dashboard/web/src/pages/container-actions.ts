// Actions on containers and on compose projects.

import { submit } from "../api/changes";
import { type Container, callEngine, containerName, isActive } from "../api/engine";
import type { Action } from "../components/dialog";
import { count } from "../format";

type Verb = "start" | "restart" | "stop" | "delete";

/** Returns the actions that apply to one container, or to all of a project. */
function actionsOn(
  subject: string,
  containers: Container[],
  run: (verb: Verb) => Promise<unknown>,
): Action[] {
  const active = containers.filter(isActive);
  const stopped = containers.filter((container) => !isActive(container));
  const amount = count(containers.length, "container");
  const volumes = new Set(
    containers.flatMap(({ Mounts }) => Mounts ?? []).flatMap(({ Name }) => Name || []),
  );
  const kept =
    volumes.size > 0
      ? ` These volumes stay, unless they are anonymous in a container run with --rm: ${[...volumes].join(", ")}.`
      : "";
  const start: Action = {
    verb: "Start",
    icon: "start",
    subject,
    done: `Started ${subject}.`,
    run: () => run("start"),
  };
  const restart: Action = {
    verb: "Restart",
    icon: "restart",
    subject,
    warning: "Its processes end and start again. Open connections break.",
    done: `Restarted ${subject}.`,
    run: () => run("restart"),
  };
  const stop: Action = {
    verb: "Stop",
    icon: "stop",
    subject,
    warning: "Its processes end. Files stay, unless a container was run with --rm.",
    done: `Stopped ${subject}.`,
    run: () => run("stop"),
  };
  const remove: Action = {
    verb: "Delete",
    icon: "delete",
    subject,
    warning: `This ends and removes ${amount}. Logs and files outside volumes are lost.${kept}`,
    done: `Deleted ${subject}.`,
    run: () => run("delete"),
  };
  return [...(stopped.length ? [start] : []), ...(active.length ? [restart, stop] : []), remove];
}

export function containerActions(container: Container): Action[] {
  return actionsOn(`container ${containerName(container)}`, [container], (verb) =>
    verb === "delete"
      ? callEngine("DELETE", `/containers/${container.Id}?force=true`)
      : callEngine("POST", `/containers/${container.Id}/${verb}`),
  );
}

/** The site follows `depends_on`, which the engine does not know. */
export function projectActions(name: string, containers: Container[]): Action[] {
  const changes = {
    start: { start: {} },
    restart: { restart: {} },
    stop: { stop: {} },
    delete: { down: { remove_orphans: true } },
  };
  // The question before a deletion has named this loss.
  const losses = [{ id: "stop", text: "" }];
  return actionsOn(`project ${name}`, containers, (verb) =>
    submit({ project: { name }, change: changes[verb], losses }),
  );
}
