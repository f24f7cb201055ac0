// The site's people, their keys and tokens, and the audit log.

import type {
  AppList,
  AuditLog,
  Invitation,
  Key,
  Person,
  Removal,
  Role,
  Token,
} from "../../generated/schema";
import { poll } from "./live";
import { request } from "./transport";

const SITE = "site/engine/v1";

export const LEVELS = ["viewer", "deployer", "admin"] as const;

/** A role for one application. */
export type Grant = [application: string, level: (typeof LEVELS)[number]];

function source<T>(path: string) {
  return poll(`team/${path}`, 10_000, (signal) => request<T>(`${SITE}/${path}`, { signal }));
}

export const people = source<Person[]>("people");
export const tokens = source<Token[]>("tokens");
export const keys = source<Key[]>("keys");
export const applicationList = source<AppList>("apps");

export function auditLog(limit: number) {
  return source<AuditLog>(`audit?limit=${limit}`);
}

/** Returns a role's applications. The site's admin has all of them, and so lists none. */
export function grantsOf(role: Role): Grant[] {
  if (role === "admin") return [];
  if ("viewer" in role) return role.viewer.map((name) => [name, "viewer"]);
  if ("deployer" in role) return role.deployer.map((name) => [name, "deployer"]);
  return Object.entries(role.member);
}

export function describeRole(role: Role): string {
  if (role === "admin") return "the site's admin";
  const grants = grantsOf(role).map(([name, level]) => `${level} of ${name}`);
  return grants.join(", ") || "none";
}

function personRoute(name: string): string {
  return `${SITE}/people/${encodeURIComponent(name)}`;
}

/** Creates a person, or replaces the role `base`, which must still be theirs. */
export function savePerson(name: string, role: Role, base?: Role): Promise<Person> {
  return request(personRoute(name), { method: "PUT", body: { role, base } });
}

/** `reset` also drops the person's passkeys, link to the provider, sessions, tokens and keys. */
export function invite(name: string, reset: boolean): Promise<Invitation> {
  return request(`${personRoute(name)}/invitations`, { method: "POST", body: { reset } });
}

export function removePerson(name: string): Promise<Removal> {
  return request(personRoute(name), { method: "DELETE" });
}

export function removeToken(name: string): Promise<void> {
  return request(`${SITE}/tokens/${encodeURIComponent(name)}`, { method: "DELETE" });
}
