// The reads of the site's API. See docs/reference/apps/api.md.

import type {
  AppHealth,
  AppSource,
  BackupSummary,
  CheckpointList,
  Comparison,
  JobHistory,
  LogLines,
  Operation,
  Output,
  Scope,
  Timeline,
  VariableSummary,
} from "../../generated/schema";
import { type Live, poll } from "./live";
import type { Session } from "./session";
import { hasStatus, request } from "./transport";

export interface ProjectName {
  name: string;
  /** Absent on the engine. */
  namespace?: string;
}

export function projectKey({ name, namespace }: ProjectName): string {
  return namespace ? `cluster/${namespace}/${name}` : `engine/${name}`;
}

/** Returns the relay to the server that answers for a project. */
export function siteOf({ namespace }: Partial<ProjectName>): string {
  return namespace ? "cluster/v1" : "engine/v1";
}

/** The place is always named: a project may have a copy in both. */
export async function scopeOf({ namespace }: ProjectName): Promise<Scope> {
  if (!namespace) return { cluster: false };
  const { context } = await request<Session>("session");
  return { cluster: true, namespace, ...(context && { context }) };
}

type Query = Record<string, string>;

async function ask<T>(project: ProjectName, route: string, query: Query, signal?: AbortSignal) {
  const scope = Object.entries(await scopeOf(project)).map(([key, value]) => [key, `${value}`]);
  const parameters = new URLSearchParams([...scope, ...Object.entries(query)]);
  const path = `apps/${encodeURIComponent(project.name)}/${route}?${parameters}`;
  return request<T>(`site/${siteOf(project)}/${path}`, { signal });
}

function read<T>(project: ProjectName, route: string, signal?: AbortSignal): Promise<T> {
  return ask(project, route, {}, signal);
}

function source<T>(project: ProjectName, route: string, intervalMs: number) {
  return poll(`${route}/${projectKey(project)}`, intervalMs, (signal) =>
    read<T>(project, route, signal),
  );
}

/** Returns the output of a release, or null if the server does not have it. */
export async function releaseOutput(project: ProjectName, release: number): Promise<string | null> {
  try {
    return (await read<Output>(project, `releases/${release}/output`)).text;
  } catch (error) {
    if (hasStatus(error, 404)) return null;
    throw error;
  }
}

export function jobs(project: ProjectName) {
  return source<JobHistory[]>(project, "jobs", 5000);
}

/** Returns the jobs of several projects by their keys, with one request at a time. */
export function jobsOfAll(projects: ProjectName[]) {
  return poll(`all-jobs/${projects.map(projectKey)}`, 20_000, async (signal) => {
    const found = new Map<string, Live<JobHistory[]>>();
    for (const project of projects) {
      // One project's error must not hide the jobs of the others.
      const result = await read<JobHistory[]>(project, "jobs", signal).then(
        (data) => ({ data }),
        (error: Error) => ({ error }),
      );
      found.set(projectKey(project), result);
    }
    return found;
  });
}

export function variables(project: ProjectName) {
  return source<VariableSummary[]>(project, "variables", 10_000);
}

export function checkpoints(project: ProjectName) {
  return source<CheckpointList>(project, "checkpoints", 30_000);
}

/** The repository is this machine's, wherever the application runs. */
export function backupsOf({ name }: ProjectName) {
  return source<BackupSummary[]>({ name }, "backups", 60_000);
}

export function composeFiles(name: string) {
  return source<AppSource>({ name }, "source", 60_000);
}

/** Returns the server's verdicts on the engine's applications, or on one. */
export function verdicts(name?: string) {
  const query = name ? `?application=${encodeURIComponent(name)}` : "";
  return poll(`health/${query}`, name ? 5000 : 10_000, (signal) =>
    request<AppHealth[]>(`site/engine/v1/health${query}`, { signal }),
  );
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
  const route = `site/${siteOf(project)}/operations?application=${encodeURIComponent(project.name)}`;
  return poll(`operations/${projectKey(project)}`, 2000, (signal) =>
    request<Operation[]>(route, { signal }),
  );
}
