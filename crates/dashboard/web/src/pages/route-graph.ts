// The paths that traffic takes: from Ingresses through Services to workloads, and from domains
// and published ports to containers.

import { type Container, containerHealth, containerName, publishedPorts } from "../api/engine";
import {
  type EndpointSlice,
  type Ingress,
  type Pod,
  podOwner,
  type Reference,
  referenceTo,
  type Service,
} from "../api/objects";
import { leadsTo, type ProxyRoute, routeAddress } from "../api/proxy";
import type { Finding } from "../api/status";
import type { Edge, Vertex } from "../components/graph-layout";
import { webAddress } from "../components/link";
import type { Tone } from "../health";

export interface Hop extends Vertex {
  title: string;
  detail: string;
  tone: Tone;
  object?: Reference;
  /** The address at which a browser reaches an entry. */
  url?: string;
}

/** The hops that belong to one Service or container. A filter shows all of them or none. */
export interface Route {
  hops: Hop[];
  edges: Edge[];
}

export interface ClusterObjects {
  ingresses: Ingress[];
  services: Service[];
  slices: EndpointSlice[];
  pods: Pod[];
}

/** The readiness of a Service's endpoints in one workload, by pod or address. */
interface Backend {
  object?: Reference;
  readiness: Map<string, boolean>;
}

function idOf({ kind, namespace, name }: Reference): string {
  return `${kind}/${namespace}/${name}`;
}

function serviceId(namespace: string | undefined, name = ""): string {
  return idOf({ kind: "Service", namespace, name });
}

export function clusterRoutes({ ingresses, services, slices, pods }: ClusterObjects): Route[] {
  const backends = backendsByService(slices, pods);
  const routes = new Map<string, Route>();
  for (const service of services) {
    const id = idOf(referenceTo(service));
    routes.set(id, serviceRoute(service, [...(backends.get(id)?.values() ?? [])]));
  }
  for (const ingress of ingresses) {
    const { namespace, name } = ingress.metadata;
    for (const [address, service] of ingressRules(ingress)) {
      const target = serviceId(namespace, service);
      const missing: Hop = {
        id: target,
        column: 1,
        title: service,
        detail: "No such Service",
        tone: "bad",
        object: referenceTo(ingress),
      };
      const route = routes.get(target) ?? { hops: [missing], edges: [] };
      const id = `${idOf(referenceTo(ingress))}/${address}`;
      route.hops.push({
        id,
        column: 0,
        title: address,
        detail: `Ingress ${namespace}/${name}`,
        tone: "idle",
        object: referenceTo(ingress),
        url: webAddress(
          address,
          ingress.spec.tls?.some(({ hosts }) => hosts?.includes(address.split("/")[0] ?? "")),
        ),
      });
      route.edges.push([id, target]);
      routes.set(target, route);
    }
  }
  return [...routes.values()];
}

/** Marks the hops in which `isopod explain` finds a fault, although their objects look ready. */
export function withFindings(route: Route, findings: Finding[]): Route {
  const service = route.hops.find(({ column }) => column === 1)?.title;
  const mark = (hop: Hop): Hop => {
    if (hop.tone === "bad") return hop;
    // A request to a domain has failed.
    const failure = findings.find(({ object }) => object === hop.url);
    if (failure) return { ...hop, tone: "bad", detail: failure.problem };
    if (!hop.object) return hop;
    const { kind, name, namespace } = hop.object;
    const label = `${kind.toLowerCase()}/${name}`;
    const finding = findings.find(({ object, problem, ...other }) => {
      if (other.namespace !== namespace) return false;
      if (object.startsWith("networkpolicy/")) return problem.includes(`to ${label},`);
      // The fault of one backend breaks only the paths that lead to it.
      const backend = problem.match(/^the Service (\S+) /)?.[1];
      return object === label && (backend === undefined || backend === service);
    });
    return finding ? { ...hop, tone: "bad", detail: finding.problem } : hop;
  };
  return { ...route, hops: route.hops.map(mark) };
}

/** Puts the routes that are reachable from outside first. */
export function entriesFirst(routes: Route[]): Route[] {
  const hasEntry = ({ hops }: Route) => Number(hops.some(({ column }) => column === 0));
  return [...routes].sort((a, b) => hasEntry(b) - hasEntry(a));
}

/** Returns each address of an Ingress with the name of its Service. */
function ingressRules({ spec }: Ingress): [string, string][] {
  const rules = (spec.rules ?? []).flatMap(({ host = "*", http }) =>
    (http?.paths ?? []).map(({ path = "/", backend }) => ({ address: host + path, backend })),
  );
  if (spec.defaultBackend)
    rules.push({ address: "any other request", backend: spec.defaultBackend });
  return rules.flatMap(({ address, backend }) =>
    backend.service ? [[address, backend.service.name]] : [],
  );
}

function backendsByService(
  slices: EndpointSlice[],
  pods: Pod[],
): Map<string, Map<string, Backend>> {
  const podsByUid = new Map(pods.map((pod) => [pod.metadata.uid, pod]));
  const all = new Map<string, Map<string, Backend>>();
  for (const { metadata, endpoints } of slices) {
    const service = serviceId(metadata.namespace, metadata.labels?.["kubernetes.io/service-name"]);
    const backends = all.get(service) ?? new Map<string, Backend>();
    all.set(service, backends);
    for (const { addresses, conditions, targetRef } of endpoints ?? []) {
      const pod = podsByUid.get(targetRef?.uid ?? "");
      const object = pod && (podOwner(pod) ?? referenceTo(pod));
      const key = object ? idOf(object) : "";
      const backend = backends.get(key) ?? { object, readiness: new Map() };
      backend.readiness.set(pod?.metadata.uid ?? addresses.join(), conditions?.ready !== false);
      backends.set(key, backend);
    }
  }
  return all;
}

function serviceRoute(service: Service, backends: Backend[]): Route {
  const object = referenceTo(service);
  const id = idOf(object);
  const targets = backends.map((backend) => backendHop(id, backend));
  const { type, externalName, selector, ports = [] } = service.spec;
  // Without a selector no pod is missing: the node itself serves the cluster's DNS, for one.
  const expectsEndpoints = targets.length > 0 || (selector !== undefined && !externalName);
  const isServed = targets.some(({ tone }) => tone !== "bad");
  const address =
    externalName ?? `${type} ${[...new Set(ports.map(({ port }) => `:${port}`))].join(" ")}`;
  const detail = `${object.namespace} · ${expectsEndpoints && targets.length === 0 ? "no endpoints" : address}`;
  const tone = !expectsEndpoints ? "idle" : isServed ? "good" : "bad";
  return {
    hops: [{ id, column: 1, title: object.name, detail, tone, object }, ...targets],
    edges: targets.map((target) => [id, target.id]),
  };
}

function backendHop(service: string, { object, readiness }: Backend): Hop {
  const ready = [...readiness.values()].filter(Boolean).length;
  return {
    id: object ? idOf(object) : `${service}/addresses`,
    column: 2,
    title: object?.name ?? [...readiness.keys()].join(", "),
    detail: `${object?.kind ?? "Addresses"} · ${ready} of ${readiness.size} ready`,
    tone: ready === readiness.size ? "good" : ready > 0 ? "busy" : "bad",
    object,
  };
}

/** Returns one route for each service of the proxy, and for each other container that publishes a port. */
export function engineRoutes(containers: Container[], domains: ProxyRoute[]): Route[] {
  const services = [...new Set(domains.map(({ Service }) => Service))];
  const proxied = services.map((service) =>
    proxiedRoute(
      service,
      domains.filter(({ Service }) => Service === service),
      containers,
    ),
  );
  const others = containers.filter(
    (one) => publishedPorts(one).length > 0 && !domains.some((domain) => leadsTo(domain, one)),
  );
  return [...proxied, ...others.map(containerRoute)];
}

function proxiedRoute(service: string, domains: ProxyRoute[], containers: Container[]): Route {
  const id = `proxy/${service}`;
  const members = containers.filter((one) => domains.some((domain) => leadsTo(domain, one)));
  const targets = members.map(containerRoute);
  const entries = domains.map((domain) => domainHop(id, domain));
  const ready = Math.max(...domains.map(({ Backends }) => Backends.length));
  const hop: Hop = {
    id,
    column: 1,
    title: service,
    detail: `Proxy · ${ready} of ${members.length} ready`,
    tone: ready === 0 ? "bad" : ready < members.length ? "busy" : "good",
  };
  return {
    hops: [hop, ...entries, ...targets.flatMap(({ hops }) => hops)],
    edges: [
      ...entries.map((entry): Edge => [entry.id, id]),
      ...members.map(({ Id }): Edge => [id, Id]),
      ...targets.flatMap(({ edges }) => edges),
    ],
  };
}

function domainHop(service: string, domain: ProxyRoute): Hop {
  const { text, url } = routeAddress(domain);
  const fault = domain.IsRefused ? "Refused: a label is wrong" : domain.Certificate?.Failure;
  return {
    id: `${service}/${text}`,
    column: 0,
    title: text,
    detail: fault ?? (domain.URL.startsWith("https:") ? "Domain, with HTTPS" : "Domain"),
    tone: fault ? "bad" : "idle",
    url,
  };
}

function containerRoute(container: Container): Route {
  const [id, name, health] = [container.Id, containerName(container), containerHealth(container)];
  const entries = publishedPorts(container).map(
    ({ host, target }): Hop => ({
      id: `${id}/${host}`,
      column: 0,
      title: host,
      detail: `Published port, to :${target}`,
      url: webAddress(host),
      tone: "idle",
    }),
  );
  const hop: Hop = {
    id,
    column: 2,
    title: name,
    detail: `Container · ${health.label}`,
    tone: health.tone,
    object: { kind: "container", name },
  };
  return { hops: [hop, ...entries], edges: entries.map((entry): Edge => [entry.id, id]) };
}
