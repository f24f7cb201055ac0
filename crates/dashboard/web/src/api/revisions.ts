// The drafts of the page Deploy. Manifests have revisions. Those that isopod 0.3 has stored for a
// compose project are part of its releases.

import type { Up } from "../../generated/schema";
import { type Plan, plan, submit, textOf } from "./changes";
import { poll } from "./live";
import { request } from "./transport";

export interface GitSource {
  url: string;
  reference: string;
  path: string;
  /** The commit that was previewed, or empty for the newest. */
  commit: string;
}

export interface Draft {
  name: string;
  format: "compose" | "manifests";
  text: string;
  git: GitSource | null;
}

export interface Revision {
  number: number;
  time: string;
  hasSucceeded: boolean;
  draft: Draft;
  /** For a compose project: the number of its release, unless the history is younger. */
  release?: number;
}

export interface Application {
  name: string;
  /** The oldest first. */
  revisions: Revision[];
  /** The compose project that was last previewed. */
  draft: Draft | null;
  /** The reason why the revisions of a compose project are not imported. */
  problem: string | null;
}

export interface Preview {
  draft: Draft;
  /** For manifests only the text. */
  plan: Plan | string;
}

/** A template of Coolify or Dokploy, as a compose file. */
export interface Template {
  text: string;
  hostAccess: string[];
  notes: string[];
  secrets: Record<string, string>;
  /** The variables that only the user can supply, and their values so far. */
  required: string[];
  answers: Record<string, string>;
}

export const applications = poll("applications", 5000, (signal) =>
  request<Application[]>("applications", { signal }),
);

export function origin({ git }: Draft): string {
  // A URL may hold a token.
  return git ? `${git.url.replace(/\/\/[^/]*@/, "//")} at ${git.commit.slice(0, 8)}` : "the editor";
}

export async function loadTemplate(
  name: string,
  { template, catalog, domain }: { template: string; catalog: string; domain: string },
): Promise<Template> {
  const body = { name, template, catalogs: catalog ? [catalog] : [], domain: domain || null };
  return { ...(await request<Template>("template", { method: "POST", body })), answers: {} };
}

/** Stores a template's variables, without which a dry run cannot read its file. */
export async function storeVariables(name: string, { secrets, answers }: Template): Promise<void> {
  const passwords = { values: secrets, password: true, keep_passwords: true };
  for (const terms of [passwords, { values: answers }]) {
    const change = { set_variables: { ...terms, no_release: true } };
    if (Object.keys(terms.values).length) await submit({ project: { name }, change });
  }
}

export async function preview(draft: Draft, isNew: boolean): Promise<Preview> {
  type Answer = { draft: Draft; plan: string; terms: Up | null };
  const answer = await request<Answer>("preview", { method: "POST", body: { draft, isNew } });
  if (!answer.terms) return answer;
  const order = { project: { name: draft.name }, change: { up: answer.terms } };
  return { draft: answer.draft, plan: await plan(order) };
}

/** Returns the output of the deployment. */
export async function deploy({ draft, plan }: Preview): Promise<string> {
  if (typeof plan === "string") return request("deploy", { method: "POST", body: draft });
  return textOf((await submit(plan.order)).events);
}
