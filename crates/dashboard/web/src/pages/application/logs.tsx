// The log of one of an application's containers or pods, and a terminal in one.

import { useState } from "preact/hooks";
import type { Application } from "../../api/applications";
import { applicationShell } from "../../api/shell";
import { liveOutput } from "../../api/site";
import { Logs } from "../../components/logs";
import { Empty } from "../../components/states";
import { Terminal } from "../../components/terminal";
import { LogSearch } from "./search";

export function LogsTab({ application }: { application: Application }) {
  const { instance, menu } = useChoice(application);
  const source = instance && liveOutput(application, instance);
  return (
    <>
      {(application.release || application.state === "down") && (
        <LogSearch application={application} />
      )}
      {source ? (
        <Logs key={instance.name} source={source}>
          {menu}
        </Logs>
      ) : (
        <Empty title="No containers" text="The search has the logs of removed ones." />
      )}
    </>
  );
}

export function TerminalTab({ application }: { application: Application }) {
  const { instance, menu } = useChoice(application);
  if (!instance) return <Empty title="No containers" text="A terminal needs one that runs." />;
  return (
    <Terminal key={instance.name} shell={applicationShell(application, instance.name)}>
      {menu}
    </Terminal>
  );
}

/** Returns a menu and its choice. That is at first the service with a domain, or one that is no job. */
function useChoice({ domains, services }: Application) {
  const [chosen, choose] = useState("");
  const all = services.flatMap(({ instances }) => instances);
  const main =
    services.find(({ name }) => name === domains[0]?.service) ??
    services.find(({ replicas }) => replicas);
  const instance = all.find(({ name }) => name === chosen) ?? main?.instances[0] ?? all[0];
  const menu = (
    <select
      aria-label="Container"
      value={instance?.name}
      onChange={(it) => choose(it.currentTarget.value)}
    >
      {all.map(({ name }) => (
        <option key={name}>{name}</option>
      ))}
    </select>
  );
  return { instance, menu };
}
