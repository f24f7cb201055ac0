// The first page: every application, wherever it runs.

import { type Application, useApplications } from "../../api/applications";
import { addressOf } from "../../api/proxy";
import { type ProjectName, projectKey, segmentsOf } from "../../api/site";
import { isShared } from "../../api/transport";
import { Page } from "../../components/layout";
import { ExternalLink } from "../../components/link";
import { type Advice, Empty, Loaded } from "../../components/states";
import { Status } from "../../components/status";
import { type Column, NameLink, Table, useFilter } from "../../components/table";
import { count, formatAge, formatNumber } from "../../format";
import { severity } from "../../health";
import { href } from "../../router";
import { STATES, totalTraffic } from "./condition";

const NONE: Advice = {
  title: "No applications yet",
  text: isShared
    ? "Those in which you have a role appear here once they are deployed."
    : "Start a compose project in its folder, or use the Deploy page. It appears here by itself.",
  command: "isopod up --wait",
};

export function applicationHref(project: ProjectName, ...rest: string[]): string {
  return href("applications", ...segmentsOf(project), ...rest);
}

function placeOf({ name, namespace, isFoundBySite }: ProjectName): string {
  if (!namespace) return "Engine";
  return namespace === name || isFoundBySite ? "Cluster" : `Cluster, in ${namespace}`;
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
    value: (one) => severity(STATES[one.state]),
    render: (one) => <Status health={STATES[one.state]} />,
  },
  {
    title: "Domain",
    value: ({ domains }) => domains[0]?.host ?? "",
    render: ({ domains: [first, ...others] }) =>
      first && (
        <>
          <ExternalLink {...addressOf(first)} />
          {others.length > 0 && <span class="muted"> +{others.length}</span>}
        </>
      ),
  },
  { title: "Place", width: "12%", value: placeOf },
  {
    title: "Release",
    width: "150px",
    value: ({ release }) => release?.time ?? "",
    render: ({ release }) =>
      release && (
        <>
          #{release.number} <span class="muted">{formatAge(release.time)}</span>
        </>
      ),
  },
  trafficColumn("Requests", "requests"),
  trafficColumn("Errors", "errors"),
];

export function ApplicationsPage() {
  const live = useApplications();
  const all = live.data ?? [];
  const { field, matches } = useFilter("Filter applications");
  const isShown = (one: Application) =>
    matches(
      one.name,
      placeOf(one),
      STATES[one.state].label,
      ...one.domains.map(({ host }) => host),
    );
  const summary = `${count(all.length, "application")}, with the requests of the last five minutes`;
  return (
    <Page title="Applications" summary={all.length > 0 && summary} actions={field}>
      <Loaded live={live} offline={isShared ? undefined : { ...NONE, title: "Nothing runs yet" }}>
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
