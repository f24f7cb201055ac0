// All containers, grouped by compose project.

import {
  type Container,
  containerHealth,
  containerName,
  containers,
  projectOf,
  publishedPorts,
} from "../api/engine";
import { useLive } from "../api/live";
import { leadsTo, proxyRoutes, routeAddress } from "../api/proxy";
import { ActionButtons } from "../components/dialog";
import { Card, Page } from "../components/layout";
import { ExternalLink, webAddress } from "../components/link";
import { Empty, Loaded, NO_ENGINE } from "../components/states";
import { Status } from "../components/status";
import { type Column, NameLink, Table, useFilter } from "../components/table";
import { count, formatAge } from "../format";
import { severity } from "../health";
import { href } from "../router";
import { containerActions, projectActions } from "./container-actions";

const COLUMNS: Column<Container>[] = [
  {
    title: "Name",
    value: containerName,
    render: (one) => (
      <NameLink href={href("containers", containerName(one))} name={containerName(one)} />
    ),
  },
  {
    title: "Status",
    width: "180px",
    value: (one) => severity(containerHealth(one)),
    render: (one) => (
      <Status health={containerHealth(one)} of={{ kind: "container", name: containerName(one) }} />
    ),
  },
  { title: "Image", value: (one) => one.Image },
  {
    title: "Addresses",
    value: (one) => publishedPorts(one)[0]?.host ?? "",
    render: (one) => <Addresses container={one} />,
  },
  {
    title: "Created",
    width: "110px",
    value: (one) => -one.Created,
    render: (one) => formatAge(one.Created),
  },
  {
    title: "Actions",
    kind: "actions",
    width: "120px",
    render: (one) => <ActionButtons compact actions={containerActions(one)} />,
  },
];

/** Links to the domains and the published ports of a container. */
function Addresses({ container }: { container: Container }) {
  const domains = useDomainLinks(container);
  const ports = portLinks(container);
  return (
    <>
      {domains}
      {domains && ports && ", "}
      {ports}
    </>
  );
}

export function useDomainLinks(container: Container) {
  const routes = useLive(proxyRoutes).data?.filter((route) => leadsTo(route, container)) ?? [];
  const links = routes.map(routeAddress).map(({ text, url }, index) => (
    <span key={text}>
      {index > 0 && ", "}
      <ExternalLink url={url} text={text} />
    </span>
  ));
  return links.length > 0 ? links : "";
}

export function portLinks(container: Container) {
  const links = publishedPorts(container).map(({ host, target }, index) => (
    <span key={host}>
      {index > 0 && ", "}
      <ExternalLink url={webAddress(host)} text={host} /> → {target}
    </span>
  ));
  return links.length > 0 ? links : "";
}

export function ContainersPage() {
  const live = useLive(containers);
  const { field, matches } = useFilter("Filter containers");
  const running = live.data?.filter(({ State }) => State === "running").length;
  const isShown = (one: Container) =>
    matches(containerName(one), one.Image, projectOf(one), containerHealth(one).label);
  return (
    <Page
      title="Containers"
      summary={live.data && `${count(live.data.length, "container")}, ${running} running`}
      actions={field}
    >
      <Loaded live={live} offline={NO_ENGINE}>
        {(all) => <Projects all={all} shown={all.filter(isShown)} />}
      </Loaded>
    </Page>
  );
}

function Projects({ all, shown }: { all: Container[]; shown: Container[] }) {
  if (all.length === 0) {
    return (
      <Empty
        title="No containers"
        text="Use the Deploy page, or start a compose project in its folder."
        command="isopod up"
      />
    );
  }
  if (shown.length === 0) return <Empty icon="search" title="Nothing matches the filter" />;
  const projects = [...new Set(shown.map(projectOf))].sort(
    (a, b) => +!a - +!b || a.localeCompare(b),
  );
  return (
    <>
      {projects.map((project) => {
        const isMember = (one: Container) => projectOf(one) === project;
        const title = project || (projects.length > 1 ? "Other containers" : "Containers");
        const aside = project && (
          <>
            <span class="tag">compose project</span>
            <ActionButtons actions={projectActions(project, all.filter(isMember))} />
          </>
        );
        return (
          <Card key={project} title={title} aside={aside}>
            <Table
              label={title}
              columns={COLUMNS}
              rows={shown.filter(isMember)}
              rowKey={({ Id }) => Id}
            />
          </Card>
        );
      })}
    </>
  );
}
