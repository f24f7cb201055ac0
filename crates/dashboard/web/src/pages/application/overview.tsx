// An application at a glance: its problems, domains, services, copies, failed requests and volumes.

import type { Application, Service } from "../../api/applications";
import { submit } from "../../api/changes";
import { permission } from "../../api/cluster";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { currentRelease, type Release, shortId } from "../../api/records";
import { type Domain, type FailedRequest, failedRequests } from "../../api/traffic";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { ExternalLink } from "../../components/link";
import { Loaded } from "../../components/states";
import { Explanation, Status } from "../../components/status";
import { type Column, NameLink, Table } from "../../components/table";
import { formatAge, formatNumber, formatPercent } from "../../format";
import { severity } from "../../health";
import { objectHref } from "../../router";
import { certificateHealth, domainHealth, problemsOf, totalTraffic } from "./condition";
import { Copies } from "./copies";
import { Volumes } from "./volumes";

/** Each explanation runs a command, so only the first ones are shown. */
const MAX_EXPLANATIONS = 6;

const DOMAIN_COLUMNS: Column<Domain>[] = [
  {
    title: "Domain",
    value: ({ text }) => text,
    render: ({ url, text }) => <ExternalLink url={url} text={text} />,
  },
  { title: "Status", width: "150px", render: (one) => <Status health={domainHealth(one)} /> },
  {
    title: "Certificate",
    width: "140px",
    render: (one) => <Status health={certificateHealth(one)} />,
  },
  {
    title: "Issuer",
    render: ({ certificate }) => (typeof certificate === "object" ? certificate.issuer : ""),
  },
  { title: "Requests", width: "104px", kind: "number", render: (one) => one.traffic?.requests },
  { title: "Errors", width: "80px", kind: "number", render: (one) => one.traffic?.errors },
];

const SERVICE_COLUMNS: Column<Service>[] = [
  {
    title: "Service",
    value: ({ name }) => name,
    render: ({ name, object }) => <NameLink href={object && objectHref(object)} name={name} />,
  },
  {
    title: "Status",
    width: "150px",
    value: ({ health }) => severity(health),
    render: ({ health }) => <Status health={health} />,
  },
  { title: "Ready", width: "140px", render: ({ counts }) => counts?.join(" of ") },
  { title: "Image", width: "45%", value: ({ image }) => image },
];

function scaleColumn(project: Application): Column<Service> {
  const { namespace, record } = project;
  const scale = (name: string, replicas: number): Action => ({
    verb: "Scale",
    icon: "scale",
    subject: `service ${name}`,
    warning: "This is a release. Replicas that go lose their files outside volumes.",
    needs: namespace ? permission("patch", { kind: "Deployment", namespace, name }) : undefined,
    amount: { label: "Replicas", initial: replicas },
    done: `Scaled ${name}.`,
    run: (amount) => submit({ project, change: { scale: { replicas: { [name]: amount } } } }),
  });
  return {
    title: "Actions",
    kind: "actions",
    width: "56px",
    isEssential: true,
    render({ name, isScheduled }) {
      const service = currentRelease(record)?.services[name];
      const isScalable = service && !service.is_job && !isScheduled;
      return isScalable && <ActionButtons compact actions={[scale(name, service.replicas)]} />;
    },
  };
}

export function OverviewTab({ application }: { application: Application }) {
  const { domains, services, replicaGroups } = application;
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
            rowKey={({ route, text }) => route + text}
          />
        </Card>
      )}
      <Card title="Services">
        <Table
          label="Services"
          columns={[...SERVICE_COLUMNS, scaleColumn(application)]}
          rows={services}
          rowKey={({ name, object }) => `${name}/${object?.name}`}
          empty="It has no containers. isopod up starts it again."
        />
      </Card>
      {replicaGroups && <Copies live={replicaGroups} />}
      {domains.length > 0 && <FailedRequests application={application} />}
      <Volumes application={application} />
    </>
  );
}

function describeRelease({ commit, author }: Release): string {
  const age = formatAge(author.time);
  return commit ? `${shortId(commit)}, ${age}` : age;
}

function Readings({ application }: { application: Application }) {
  const release = currentRelease(application.record);
  const total = totalTraffic(application);
  const counts = application.services.flatMap(({ counts }) => (counts ? [counts] : []));
  const sum = (index: 0 | 1) => counts.reduce((all, one) => all + one[index], 0);
  const unknown = application.domains.length > 0 ? "No proxy has answered" : "It has no domain";
  const share = formatPercent(total?.requests ? total.errors / total.requests : 0);
  const readings = [
    ["Ready", `${sum(0)} of ${sum(1)}`, application.namespace ? "pods" : "containers"],
    ["Requests", total && formatNumber(total.requests), total ? "in five minutes" : unknown],
    ["Errors", total && formatNumber(total.errors), total ? `${share} of requests` : unknown],
    ["Release", release?.number, release ? describeRelease(release) : "None is recorded"],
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
  const problems = problemsOf(application);
  // Containers come and go during a release, which reports its own failure.
  if (problems.length === 0 || application.record?.transaction) return null;
  return (
    <Card title="Needs attention">
      <ul class="entries">
        {problems.map(({ subject, health, text, service }, index) => (
          <li key={`${subject}/${health.label}/${text}`} class="problem">
            <span class="name">{subject}</span>
            <div>
              <Status health={health} />
            </div>
            <div>
              {text && <p>{plainText(text)}</p>}
              {service?.object && index < MAX_EXPLANATIONS && <Explanation of={service.object} />}
            </div>
          </li>
        ))}
      </ul>
    </Card>
  );
}

function FailedRequests({ application: { domains, namespace } }: { application: Application }) {
  const routes = domains.map(({ route }) => route);
  const live = useLive(failedRequests(routes, namespace !== undefined));
  const entry = ({ time, status, method, host, path, error }: FailedRequest, index: number) => (
    <li key={`${time}/${index}`}>
      <div class="entry-header">
        <span class="badge bad">{status}</span>
        <code>{plainText(`${method} ${host}${path}`)}</code>
        <span class="muted">{formatAge(time)}</span>
      </div>
      {error && <p class="muted">{plainText(error)}</p>}
    </li>
  );
  return (
    <Card title="Last failed requests">
      <Loaded live={live}>
        {(all) =>
          all.length === 0 ? <p class="note">None.</p> : <ul class="entries">{all.map(entry)}</ul>
        }
      </Loaded>
    </Card>
  );
}
