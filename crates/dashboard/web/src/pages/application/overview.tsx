// An application at a glance: its problems, domains, services, copies, failed requests and volumes.

import type { AppOverview, DomainHealth, ServiceHealth } from "../../../generated/schema";
import { type Application, may, requires, shortId } from "../../api/applications";
import { submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { addressOf } from "../../api/proxy";
import { diagnosis, overview } from "../../api/site";
import { isShared } from "../../api/transport";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { ExternalLink } from "../../components/link";
import { Loaded, Notice } from "../../components/states";
import { Findings, Status } from "../../components/status";
import { type Column, NameLink, Table } from "../../components/table";
import { formatAge, formatNumber, formatPercent } from "../../format";
import { type Health, severity } from "../../health";
import { objectHref } from "../../router";
import { certificateHealth, domainHealth, STATES, totalTraffic } from "./condition";
import { Copies } from "./copies";
import { Volumes } from "./volumes";

const FAULT: Health = { tone: "bad", label: "Fault" };

const DOMAIN_COLUMNS: Column<DomainHealth>[] = [
  {
    title: "Domain",
    value: ({ host, path }) => host + path,
    render: (one) => <ExternalLink {...addressOf(one)} />,
  },
  { title: "Status", width: "150px", render: (one) => <Status health={domainHealth(one)} /> },
  {
    title: "Certificate",
    width: "140px",
    render: (one) => <Status health={certificateHealth(one)} />,
  },
  { title: "Issuer", render: ({ certificate }) => certificate?.issuer },
  { title: "Requests", width: "104px", kind: "number", render: (one) => one.traffic?.requests },
  { title: "Errors", width: "80px", kind: "number", render: (one) => one.traffic?.errors },
];

function readyCount({ instances }: ServiceHealth): number {
  return instances.filter((instance) => instance.is_ready).length;
}

/** Returns the page of a service's first instance that is not ready, or else of its first. */
function instanceHref({ namespace }: Application, { instances }: ServiceHealth) {
  const name = (instances.find((instance) => !instance.is_ready) ?? instances[0])?.name;
  if (isShared || !name) return undefined;
  return objectHref({ kind: namespace ? "Pod" : "container", namespace, name });
}

function serviceColumns(project: Application): Column<ServiceHealth>[] {
  const scale = (name: string, replicas: number): Action => ({
    verb: "Scale",
    icon: "scale",
    subject: `service ${name}`,
    warning: "This is a release. Replicas that go lose their files outside volumes.",
    ...requires(project, "deployer"),
    amount: { label: "Replicas", initial: replicas },
    done: `Scaled ${name}.`,
    run: (amount) => submit({ project, change: { scale: { replicas: { [name]: amount } } } }),
  });
  return [
    {
      title: "Service",
      value: ({ name }) => name,
      render: (one) => <NameLink href={instanceHref(project, one)} name={one.name} />,
    },
    {
      title: "Status",
      width: "150px",
      value: ({ state }) => severity(STATES[state]),
      render: ({ state }) => <Status health={STATES[state]} />,
    },
    {
      title: "Ready",
      width: "140px",
      render: (one) => typeof one.replicas === "number" && `${readyCount(one)} of ${one.replicas}`,
    },
    { title: "Image", width: "45%", value: ({ image }) => image },
    {
      title: "Actions",
      kind: "actions",
      width: "56px",
      isEssential: true,
      render: ({ name, replicas }) =>
        project.release &&
        typeof replicas === "number" && <ActionButtons compact actions={[scale(name, replicas)]} />,
    },
  ];
}

export function OverviewTab({ application }: { application: Application }) {
  const { domains, services } = application;
  const details = useLive(overview(application));
  return (
    <>
      <Readings application={application} />
      <Problems application={application} />
      {domains.length > 0 && (
        <Card title="Domains">
          <Table
            label="Domains"
            columns={DOMAIN_COLUMNS}
            rows={domains}
            rowKey={({ service, url }) => service + url}
          />
        </Card>
      )}
      <Card title="Services">
        <Table
          label="Services"
          columns={serviceColumns(application)}
          rows={services}
          rowKey={({ name }) => name}
          empty="It has no containers. isopod up starts it again."
        />
      </Card>
      <Copies application={application} />
      {domains.length > 0 && (
        <Card title="Last failed requests">
          <Loaded live={details}>{(all) => <FailedRequests {...all} />}</Loaded>
        </Card>
      )}
      <Card title="Volumes">
        <Loaded live={details}>
          {({ volumes }) => <Volumes application={application} all={volumes} />}
        </Loaded>
      </Card>
    </>
  );
}

function Readings({ application }: { application: Application }) {
  const { release, services, domains, namespace } = application;
  const total = totalTraffic(application);
  const lasting = services.filter(({ replicas }) => replicas);
  const ready = lasting.reduce((sum, one) => sum + readyCount(one), 0);
  const desired = lasting.reduce((sum, one) => sum + (one.replicas ?? 0), 0);
  const unknown = domains.length > 0 ? "No proxy has answered" : "It has no domain";
  const share = formatPercent(total?.requests ? total.errors / total.requests : 0);
  const commit = release?.commit ? `${shortId(release.commit)}, ` : "";
  const readings = [
    ["Ready", `${ready} of ${desired}`, namespace ? "pods" : "containers"],
    ["Requests", total && formatNumber(total.requests), total ? "in five minutes" : unknown],
    ["Errors", total && formatNumber(total.errors), total ? `${share} of requests` : unknown],
    ["Release", release?.number, release ? commit + formatAge(release.time) : "None is recorded"],
  ] as const;
  return (
    <div class="tiles">
      {readings.map(([title, value, detail]) => (
        <section key={title} class="card tile" aria-label={title}>
          <span class="tile-title">{title}</span>
          <span class="tile-number">{value ?? "–"}</span>
          <span class="muted">{detail}</span>
        </section>
      ))}
    </div>
  );
}

function Problems({ application }: { application: Application }) {
  const { name, state, faults, gaps, services } = application;
  // Containers come and go during a release, which reports its own failure.
  const isShown = faults.length + gaps.length > 0 && state !== "releasing";
  const failing = services.filter((one) => one.state === "failing").map((one) => one.name);
  const isExplained = isShown && failing.length > 0 && may(application, "deployer");
  const findings = useLive(isExplained ? diagnosis(application, failing) : undefined);
  if (!isShown) return null;

  const entry = (subject: string, health: Health, text: string) => (
    <li key={`${subject}/${text}`} class="problem">
      <span class="name">{subject}</span>
      <div>
        <Status health={health} />
      </div>
      <p>{plainText(text)}</p>
    </li>
  );
  return (
    <Card title="Needs attention">
      <ul class="entries">
        {faults.map(({ service, text }) => entry(service ?? name, FAULT, text))}
        {gaps.map((gap) => entry(name, STATES.unknown, gap))}
        {isExplained && findings.data?.length !== 0 && (
          <li>
            <Findings live={findings} />
          </li>
        )}
      </ul>
    </Card>
  );
}

function FailedRequests({ failed_requests: all, gaps }: AppOverview) {
  return (
    <>
      {gaps.length > 0 && <Notice>{gaps.join("\n")}</Notice>}
      {all.length === 0 && <p class="note">None in the last day.</p>}
      <ul class="entries">
        {all.map(({ time_s, text, count }) => (
          <li key={`${time_s}/${text}`} class="entry-header">
            <span class="badge bad">{count} ×</span>
            <code>{plainText(text)}</code>
            <span class="muted">{formatAge(new Date(time_s * 1000).toISOString())}</span>
          </li>
        ))}
      </ul>
    </>
  );
}
