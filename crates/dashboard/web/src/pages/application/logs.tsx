// The log of one of an application's containers.

import { useState } from "preact/hooks";
import { type Application, belongsTo } from "../../api/applications";
import { podLogs, watch } from "../../api/cluster";
import {
  containerDetails,
  containerLogs,
  containerName,
  containers,
  projectOf,
} from "../../api/engine";
import { useLive } from "../../api/live";
import { type Pod, referenceTo } from "../../api/objects";
import { Logs } from "../../components/logs";
import { Empty, Loaded } from "../../components/states";
import { LogSearch } from "./search";

const NO_CONTAINERS = (
  <Empty title="No containers" text="isopod compose logs --history has the logs of removed ones." />
);

export function LogsTab({ application }: { application: Application }) {
  const Present = application.namespace ? PodLogs : ContainerLogs;
  return (
    <>
      {application.record && <LogSearch application={application} />}
      <Present application={application} />
    </>
  );
}

/** Returns a menu and its choice. That is at first the service with a domain, or one without a schedule. */
function useChoice<T>(items: T[], nameOf: (item: T) => string, application: Application) {
  const { domains, services } = application;
  const [chosen, choose] = useState("");
  const service = domains[0]?.route.split("/")[1] ?? services.find(({ counts }) => counts)?.name;
  const names = items.map(nameOf).sort();
  const name = names.find((it) => it === chosen) ?? names.find((it) => it.includes(`${service}-`));
  const value = name ?? names[0];
  const menu = (
    <select aria-label="Container" value={value} onChange={(it) => choose(it.currentTarget.value)}>
      {names.map((option) => (
        <option key={option}>{option}</option>
      ))}
    </select>
  );
  return { item: items.find((one) => nameOf(one) === value), menu };
}

function ContainerLogs({ application }: { application: Application }) {
  const all = useLive(containers).data?.filter((one) => projectOf(one) === application.name);
  const { item, menu } = useChoice(all ?? [], containerName, application);
  const details = useLive(item && containerDetails(item.Id)).data;
  if (!item) return NO_CONTAINERS;
  return (
    <Logs key={item.Id} source={details && containerLogs(item.Id, details.Config.Tty)}>
      {menu}
    </Logs>
  );
}

function PodLogs({ application }: { application: Application }) {
  const live = useLive(watch<Pod>("Pod", application.namespace));
  const all = live.data?.filter((pod) => belongsTo(pod, application)) ?? [];
  const { item, menu } = useChoice(all, (pod) => pod.metadata.name, application);
  const source = item && podLogs(referenceTo(item), item.spec.containers[0]?.name ?? "");
  return (
    <Loaded live={live}>
      {() =>
        source ? (
          <Logs key={source.key} source={source}>
            {menu}
          </Logs>
        ) : (
          NO_CONTAINERS
        )
      }
    </Loaded>
  );
}
