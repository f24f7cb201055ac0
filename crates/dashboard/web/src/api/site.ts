// The reads of the site's API. See docs/reference/apps/api.md.

import type {
  App,
  AppHealth,
  AppOverview,
  AppSource,
  BackupSummary,
  CheckpointList,
  Comparison,
  Finding,
  InstanceHealth,
  JobHistory,
  LogLines,
  Operation,
  Output,
  Scope,
  Timeline,
  VariableSummary,
} from "../../generated/schema";
import { poll, type Source } from "./live";
import { type LogLine, logSource } from "./logs";
import type { Session } from "./session";
import { hasStatus, isShared, request } from "./transport";

/** The pause of a source that the audit log records. It is read again when its key changes. */
const HOUR_MS = 3_600_000;

export interface ProjectName {
  name: string;
  /** Absent on the engine. */
  namespace?: string;
  /** Whether the server finds its place. Only the site's admin may name one. */
  isFoundBySite?: boolean;
}

/** The part of a site that a call is for. `site` is all of it. */
export type Place = "site" | "engine" | "cluster";

export function placeOf({ namespace, isFoundBySite }: ProjectName): Place {
  if (isFoundBySite) return "site";
  return namespace ? "cluster" : "engine";
}

/** Returns the segments by which the page's addresses name a project. */
export function segmentsOf(project: ProjectName): string[] {
  const place = placeOf(project);
  return [place, ...(place === "cluster" ? [project.namespace ?? ""] : []), project.name];
}

export function projectKey(project: ProjectName): string {
  return segmentsOf(project).join("/");
}

/** Returns the relay to the server that answers for a place. */
export function siteOf(place: Place): string {
  return place === "cluster" ? "cluster/v1" : "engine/v1";
}

/** An admin always names the place: a project may have a copy in both. */
export async function scopeOf(place: Place, namespace?: string): Promise<Scope> {
  if (place !== "cluster") return place === "site" ? {} : { cluster: false };
  const context = isShared ? null : (await request<Session>("session")).context;
  return { cluster: true, ...(namespace && { namespace }), ...(context && { context }) };
}

type Query = Record<string, string>;

async function routeIn(place: Place, path: string, query: Query, namespace?: string) {
  const scope = Object.entries(await scopeOf(place, namespace));
  const pairs = [...scope, ...Object.entries(query)].map(([key, value]) => [key, `${value}`]);
  return `${siteOf(place)}/${path}?${new URLSearchParams(pairs)}`;
}

/** Returns a route of an application, without the kind of its relay. */
export function routeOf(project: ProjectName, route: string, query: Query): Promise<string> {
  const path = ["apps", encodeURIComponent(project.name), route].filter(Boolean).join("/");
  return routeIn(placeOf(project), path, query, project.namespace);
}

async function ask<T>(project: ProjectName, route: string, query: Query, signal?: AbortSignal) {
  return request<T>(`site/${await routeOf(project, route, query)}`, { signal });
}

function read<T>(project: ProjectName, route: string, signal?: AbortSignal): Promise<T> {
  return ask(project, route, {}, signal);
}

function source<T>(project: ProjectName, route: string, intervalMs: number) {
  return poll(`${route}/${projectKey(project)}`, intervalMs, (signal) =>
    read<T>(project, route, signal),
  );
}

function nullIfMissing(error: unknown): null {
  if (hasStatus(error, 404)) return null;
  throw error;
}

/** Returns the server's verdicts on the applications of a place, or on one. */
export function verdicts(place: Place, only?: ProjectName) {
  const query: Query = only ? { application: only.name } : {};
  return poll(`health/${only ? projectKey(only) : place}`, only ? 5000 : 10_000, async (signal) => {
    const route = await routeIn(place, "health", query, only?.namespace);
    return request<AppHealth[]>(`site/${route}`, { signal });
  });
}

/** Returns a project's record, or null if it has none. */
export function history(project: ProjectName) {
  return poll(`history/${projectKey(project)}`, 5000, (signal) =>
    read<App>(project, "", signal).catch(nullIfMissing),
  );
}

export function overview(project: ProjectName) {
  return source<AppOverview>(project, "overview", 15_000);
}

/** Returns the causes of the faults that these services have. */
export function diagnosis(project: ProjectName, services: string[]) {
  return poll(`diagnosis/${projectKey(project)}/${services}`, HOUR_MS, (signal) =>
    read<Finding[]>(project, "diagnosis", signal),
  );
}

export function liveOutput(project: ProjectName, instance: InstanceHealth): Source<LogLine[]> {
  const { name, is_running } = instance;
  return {
    key: `output/${projectKey(project)}/${name}/${is_running}`,
    intervalMs: is_running ? 3000 : HOUR_MS,
    async run(publish, signal) {
      const route = await routeOf(project, "output", { instance: name });
      await logSource(`site-stream/${route}`, false).run(publish, signal);
    },
  };
}

/** Returns the output of a release, or null if the server does not have it. */
export function releaseOutput(project: ProjectName, release: number): Promise<string | null> {
  const output = read<Output>(project, `releases/${release}/output`);
  return output.then(({ text }) => text, nullIfMissing);
}

export function jobs(project: ProjectName) {
  return source<JobHistory[]>(project, "jobs", 5000);
}

export function variables(project: ProjectName) {
  return source<VariableSummary[]>(project, "variables", 10_000);
}

export function checkpoints(project: ProjectName) {
  return source<CheckpointList>(project, "checkpoints", 30_000);
}

/** The repository is this machine's, wherever the application runs. */
export function backupsOf(name: string) {
  return source<BackupSummary[]>({ name, isFoundBySite: true }, "backups", 60_000);
}

export function composeFiles(name: string) {
  return source<AppSource>({ name }, "source", 60_000);
}

export function timeline(project: ProjectName, hours: number) {
  return poll(`timeline/${projectKey(project)}/${hours}`, 30_000, (signal) => {
    const since = new Date(Date.now() - hours * 3_600_000).toISOString();
    return ask<Timeline>(project, "timeline", { since }, signal);
  });
}

export function searchLogs(project: ProjectName, query: Query): Promise<LogLines> {
  return ask(project, "logs", query);
}

export function compare(project: ProjectName, at: string): Promise<Comparison> {
  return ask(project, "comparison", { at });
}

export function operations(project: ProjectName) {
  const route = `site/${siteOf(placeOf(project))}/operations?application=${encodeURIComponent(project.name)}`;
  return poll(`operations/${projectKey(project)}`, 2000, (signal) =>
    request<Operation[]>(route, { signal }),
  );
}
