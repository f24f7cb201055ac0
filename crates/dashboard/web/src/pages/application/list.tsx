// The first page: every application, wherever it runs.

import { type Application, useApplications } from "../../api/applications";
import { useLive } from "../../api/live";
import { currentRelease } from "../../api/records";
import { useWithReplicaGroups } from "../../api/replicas";
import { jobsOfAll, type ProjectName, projectKey } from "../../api/site";
import { Page } from "../../components/layout";
import { ExternalLink } from "../../components/link";
import { type Advice, Empty, Loaded } from "../../components/states";
import { Status } from "../../components/status";
import { type Column, NameLink, Table, useFilter } from "../../components/table";
import { count, formatAge, formatNumber } from "../../format";
import { severity } from "../../health";
import { href } from "../../router";
import { applicationHealth, totalTraffic } from "./condition";

const NONE: Advice = {
  title: "No applications yet",
  text: "Start a compose project in its folder, or use the Deploy page. It appears here by itself.",
  command: "isopod up --wait",
};

export function applicationHref({ name, namespace }: ProjectName, ...rest: string[]): string {
  return href("applications", ...(namespace ? ["cluster", namespace] : ["engine"]), name, ...rest);
}

function placeOf({ name, namespace }: ProjectName): string {
  if (!namespace) return "Engine";
  return namespace === name ? "Cluster" : `Cluster, in ${namespace}`;
}

function trafficColumn(title: string, field: "requests" | "errors"): Column<Application> {
  return {
    title,
    width: "104px",
    kind: "number",
    value: (one) => totalTraffic(one)?.[field] ?? -1,
    render(one) {
      const total = totalTraffic(one);
      return total && formatNumber(total[field]);
    },
  };
}

const COLUMNS: Column<Application>[] = [
  {
    title: "Name",
    value: ({ name }) => name,
    render: (one) => <NameLink href={applicationHref(one)} name={one.name} />,
  },
  {
    title: "Status",
    width: "130px",
    value: (one) => severity(applicationHealth(one)),
    render: (one) => <Status health={applicationHealth(one)} />,
  },
  {
    title: "Domain",
    value: ({ domains }) => domains[0]?.text ?? "",
    render: ({ domains: [first, ...others] }) =>
      first && (
        <>
          <ExternalLink url={first.url} text={first.text} />
          {others.length > 0 && <span class="muted"> +{others.length}</span>}
        </>
      ),
  },
  { title: "Place", width: "12%", value: placeOf },
  {
    title: "Release",
    width: "150px",
    value: ({ record }) => currentRelease(record)?.author.time ?? "",
    render({ record }) {
      const release = currentRelease(record);
      return (
        release && (
          <>
            #{release.number} <span class="muted">{formatAge(release.author.time)}</span>
          </>
        )
      );
    },
  },
  trafficColumn("Requests", "requests"),
  trafficColumn("Errors", "errors"),
];

/** Adds their scheduled jobs to applications. */
export function useWithJobs(all: Application[]): Application[] {
  const owners = all.filter(({ services }) => services.some(({ isScheduled }) => isScheduled));
  const jobs = useLive(owners.length > 0 ? jobsOfAll(owners) : undefined).data;
  return all.map((one) => {
    const own = jobs?.get(projectKey(one));
    return { ...one, jobs: own?.data?.map(({ job }) => job), jobsError: own?.error };
  });
}

export function ApplicationsPage() {
  const live = useApplications();
  const all = useWithReplicaGroups(useWithJobs(live.data ?? []));
  const { field, matches } = useFilter("Filter applications");
  const isShown = (one: Application) =>
    matches(
      one.name,
      placeOf(one),
      applicationHealth(one).label,
      ...one.domains.map(({ text }) => text),
    );
  const summary = `${count(all.length, "application")}, with the requests of the last five minutes`;
  return (
    <Page title="Applications" summary={all.length > 0 && summary} actions={field}>
      <Loaded live={live} offline={{ ...NONE, title: "Nothing runs yet" }}>
        {() =>
          all.length === 0 ? (
            <Empty {...NONE} />
          ) : (
            <div class="card">
              <Table
                label="Applications"
                columns={COLUMNS}
                rows={all.filter(isShown)}
                rowKey={projectKey}
              />
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}
