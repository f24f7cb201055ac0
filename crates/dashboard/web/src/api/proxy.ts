// The routes of the engine's proxy, as `isopod proxy ls` shows them.

import type { DomainHealth } from "../../generated/schema";
import { type Container, containerName, projectOf, serviceOf } from "./engine";
import { poll } from "./live";
import { hasStatus, request } from "./transport";

export interface ProxyRoute {
  URL: string;
  /** A domain, a wildcard, or empty for any. */
  Host: string;
  Path: string;
  /** `PROJECT/SERVICE`, or outside compose the container's name. */
  Service: string;
  Backends: string[];
  /** Whether it answers 404, because a label was not understood. */
  IsRefused: boolean;
  Certificate: { Issuer: string; NotAfter: string | null; Failure: string | null } | null;
}

export const proxyRoutes = poll("engine/isopod/proxy", 5000, async (signal) => {
  try {
    return (await request<{ Routes: ProxyRoute[] }>("engine/isopod/proxy", { signal })).Routes;
  } catch (error) {
    // Docker has no proxy, and a limited socket shows none.
    if (hasStatus(error, 404) || hasStatus(error, 403)) return [];
    throw error;
  }
});

/** Returns whether a route leads to a container. One that `compose run` made gets no requests. */
export function leadsTo({ Service }: ProxyRoute, container: Container): boolean {
  if (!projectOf(container)) return Service === containerName(container);
  return Service === `${projectOf(container)}/${serviceOf(container)}`;
}

/** Returns a route's domain and path, and its URL if a browser can open it. */
export function routeAddress({ Host, Path, URL }: ProxyRoute) {
  return addressOf({ host: Host, path: Path, url: URL });
}

export function addressOf({ host, path, url }: Pick<DomainHealth, "host" | "path" | "url">) {
  const isOneName = /^[\w.-]+$/.test(host) && /^https?:\/\//.test(url);
  return {
    text: (host || "any domain") + (path === "/" ? "" : path),
    url: isOneName ? url : undefined,
  };
}
