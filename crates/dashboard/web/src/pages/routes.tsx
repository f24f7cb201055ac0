// A picture of what routes to what.

import { pods, watch } from "../api/cluster";
import { containerName, containers, publishedPorts } from "../api/engine";
import { type Live, useLive } from "../api/live";
import type { EndpointSlice, Ingress, Service } from "../api/objects";
import { leadsTo, proxyRoutes } from "../api/proxy";
import { clusterFindings, containerFindings } from "../api/status";
import { type Box, Graph } from "../components/graph";
import { Page } from "../components/layout";
import { ExternalLink } from "../components/link";
import { Empty, Loaded, NO_CLUSTER } from "../components/states";
import { WhyButton } from "../components/status";
import { NameLink, useFilter } from "../components/table";
import { objectHref } from "../router";
import {
  clusterRoutes,
  engineRoutes,
  entriesFirst,
  type Hop,
  type Route,
  withFindings,
} from "./route-graph";

function useClusterRoutes(): Live<Route[]> {
  const ingresses = useLive(watch<Ingress>("Ingress"));
  const services = useLive(watch<Service>("Service"));
  const slices = useLive(watch<EndpointSlice>("EndpointSlice"));
  const allPods = useLive(pods);
  const error = ingresses.error ?? services.error ?? slices.error ?? allPods.error;
  if (!ingresses.data || !services.data || !slices.data || !allPods.data) return { error };
  const objects = {
    ingresses: ingresses.data,
    services: services.data,
    slices: slices.data,
    pods: allPods.data,
  };
  return { data: clusterRoutes(objects), error };
}

function toBox(hop: Hop): Box {
  const { object, title, tone, url } = hop;
  const needsHelp = object && (tone === "bad" || tone === "busy");
  return {
    ...hop,
    title: url ? (
      <ExternalLink url={url} text={title} />
    ) : (
      <NameLink href={object && objectHref(object)} name={title} />
    ),
    aside: needsHelp ? (
      <WhyButton of={object} />
    ) : (
      url &&
      object && (
        <a class="aside" href={objectHref(object)} aria-label={`Open ingress ${object.name}`}>
          YAML
        </a>
      )
    ),
  };
}

/** A hop looks healthy until its diagnosis has arrived, so the page says if that is missing. */
function summarize(checks: Live<unknown>[]): string {
  const error = checks.find((check) => check.error)?.error;
  if (error) return `Some hops could not be checked: ${error.message}`;
  if (checks.some(({ data }) => !data)) return "Checking each hop…";
  return "Where requests come in, and what answers them";
}

export function RoutesPage() {
  const cluster = useClusterRoutes();
  const engine = useLive(containers);
  const proxy = useLive(engine.data && proxyRoutes);
  const domains = proxy.data ?? [];
  const { field, matches } = useFilter("Filter routes");
  const published =
    engine.data?.filter(
      (one) => publishedPorts(one).length > 0 || domains.some((domain) => leadsTo(domain, one)),
    ) ?? [];
  const inCluster = useLive(cluster.data && clusterFindings);
  const inEngine = useLive(containerFindings(published.map(containerName).sort()));
  const checks = cluster.data ? [inCluster, inEngine] : [inEngine];
  const isProxyKnown = proxy.data !== undefined || proxy.error !== undefined;
  const findings = checks.flatMap(({ data }) => data ?? []);
  // Either of the two may be absent.
  const live: Live<Route[]> =
    cluster.data || (cluster.error && engine.data && isProxyKnown)
      ? {
          data: entriesFirst([
            ...(cluster.data ?? []),
            ...engineRoutes(engine.data ?? [], domains),
          ]),
          error: cluster.data && cluster.error,
        }
      : { error: engine.data && !isProxyKnown ? undefined : cluster.error };
  const shown =
    live.data?.filter(({ hops }) =>
      matches(...hops.flatMap(({ title, detail }) => [title, detail])),
    ) ?? [];
  return (
    <Page title="Routes" summary={summarize(proxy.error ? [proxy] : checks)} actions={field}>
      <Loaded live={live} offline={NO_CLUSTER}>
        {(routes) =>
          routes.length === 0 ? (
            <Empty
              title="No routes"
              text="Domains, published ports, Services and Ingresses appear here."
              command="isopod run -d -p 8080:80 nginx"
            />
          ) : (
            <div class="card">
              <Graph
                label="Routes"
                headings={["Entry", "Service", "Target"]}
                boxes={shown.flatMap((route) =>
                  [...withFindings(route, findings).hops]
                    .sort((a, b) => a.column - b.column)
                    .map(toBox),
                )}
                edges={shown.flatMap(({ edges }) => edges)}
              />
            </div>
          )
        }
      </Loaded>
    </Page>
  );
}
