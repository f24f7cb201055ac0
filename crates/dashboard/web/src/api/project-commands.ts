// The compose commands that read or change one application.

import { type Live, poll } from "./live";
import { commandJson, runCommand } from "./transport";

export interface ProjectName {
  name: string;
  /** Absent on the engine. */
  namespace?: string;
}

export interface JobRun {
  service: string;
  trigger: "schedule" | "manual";
  outcome: "running" | "succeeded" | "failed" | "missed";
  scheduled_at: string | null;
  started_at: string | null;
  finished_at: string | null;
  message: string;
}

export interface Job {
  service: string;
  schedule: string;
  time_zone: string;
  is_suspended: boolean;
  next_run_at: string | null;
  last_run: JobRun | null;
  problem: string | null;
}

export interface Variable {
  name: string;
  changed: string;
}

export function projectKey({ name, namespace }: ProjectName): string {
  return namespace ? `cluster/${namespace}/${name}` : `engine/${name}`;
}

/** The place is always named: a project may have a copy in both. */
function projectFlags({ name, namespace }: ProjectName): Record<string, string> {
  const flags = { "project-name": name, cluster: `${namespace !== undefined}` };
  return namespace ? { ...flags, namespace } : flags;
}

export function runOnProject(project: ProjectName, command: string, ...operands: string[]) {
  return runCommand({ command, flags: projectFlags(project), operands });
}

/** Returns once the release answers, or fails after the return to the present one. */
export function rollBack(project: ProjectName, release: number) {
  const flags = { ...projectFlags(project), wait: "true" };
  return runCommand({ command: "rollback", flags, operands: [`${release}`] });
}

/** Returns the output of a release, or null if the server does not have it. */
export async function releaseOutput(project: ProjectName, release: number): Promise<string | null> {
  const flags = { ...projectFlags(project), log: `${release}` };
  try {
    return await runCommand({ command: "releases", flags });
  } catch (error) {
    // The command exits with the same status for every failure.
    const notKept = `the output of release ${release} is not kept`;
    if (error instanceof Error && error.message.includes(notKept)) return null;
    throw error;
  }
}

function listJobs(project: ProjectName, signal: AbortSignal): Promise<Job[]> {
  return commandJson({ command: "jobs ls", flags: projectFlags(project) }, signal);
}

export function jobs(project: ProjectName) {
  return poll(`jobs/${projectKey(project)}`, 5000, (signal) => listJobs(project, signal));
}

export function jobRuns(project: ProjectName) {
  return poll(`job-runs/${projectKey(project)}`, 5000, (signal) =>
    commandJson<JobRun[]>({ command: "jobs runs", flags: projectFlags(project) }, signal),
  );
}

/** Returns the jobs of several projects by their keys, with one command at a time. */
export function jobsOfAll(projects: ProjectName[]) {
  return poll(`all-jobs/${projects.map(projectKey)}`, 20_000, async (signal) => {
    const found = new Map<string, Live<Job[]>>();
    for (const project of projects) {
      // One project's error must not hide the jobs of the others.
      const result = await listJobs(project, signal).then(
        (data) => ({ data }),
        (error: Error) => ({ error }),
      );
      found.set(projectKey(project), result);
    }
    return found;
  });
}

export function variables(project: ProjectName) {
  return poll(`variables/${project.namespace ?? ""}/${project.name}`, 10_000, (signal) =>
    commandJson<Variable[]>({ command: "env ls", flags: projectFlags(project) }, signal),
  );
}

export interface VariableChange {
  project: ProjectName;
  name: string;
  /** Absent to remove the variable. */
  value?: string;
  isReleased: boolean;
}

export function changeVariable({ project, name, value, isReleased }: VariableChange) {
  return runCommand({
    command: value === undefined ? "env unset" : "env set",
    flags: { ...projectFlags(project), "no-release": `${!isReleased}` },
    operands: [name],
    // Other users could read an argument. The command drops one line feed at the end.
    input: value === undefined ? "" : `${value}\n`,
  });
}
