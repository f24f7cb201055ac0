// The applications as the site's server judges them, and the user's rights in each.

import type { AppHealth, Commit, Role } from "../../generated/schema";
import { permission } from "./cluster";
import { type Live, useLive } from "./live";
import { useRole } from "./session";
import { type Place, type ProjectName, placeOf, verdicts } from "./site";
import { isShared } from "./transport";

/** Each may do what those before it may. */
const ROLES = ["viewer", "deployer", "admin"] as const;
export type ApplicationRole = (typeof ROLES)[number];

export interface Application extends AppHealth, ProjectName {
  role: ApplicationRole;
}

/** Returns the applications of the engine and the cluster. It fails only if neither answers. */
export function useApplications(): Live<Application[]> {
  // The local page may have another machine's cluster, for which another server answers.
  const places = [
    useVerdicts(isShared ? "site" : "engine"),
    ...(isShared ? [] : [useVerdicts("cluster")]),
  ];
  const data = places.flatMap(({ data }) => data ?? []);
  if (!places.every(({ data, error }) => data ?? error) && data.length === 0) return {};
  if (!places.some(({ data }) => data)) return { error: places[0]?.error };

  // A place that has never answered does not run, which is no fault.
  return { data, error: places.find(({ data, error }) => data && error)?.error };
}

/** Returns a list with one application, or with none if that does not exist. */
export function useApplication(named: ProjectName): Live<Application[]> {
  const project = useRole() === "admin" ? named : { name: named.name, isFoundBySite: true };
  return useVerdicts(placeOf(project), project);
}

export function useVerdicts(place: Place, only?: ProjectName): Live<Application[]> {
  const role = useRole();
  const { data, error } = useLive(verdicts(place, only));
  const describe = (health: AppHealth): Application => ({
    ...health,
    namespace: namespaceOf(health),
    isFoundBySite: role !== "admin",
    role: roleIn(role, health.name),
  });
  return { data: data?.map(describe), error };
}

export function namespaceOf({ place }: Pick<AppHealth, "place">): string | undefined {
  return typeof place === "object" && "cluster" in place ? place.cluster.namespace : undefined;
}

function roleIn(role: Role, name: string): ApplicationRole {
  if (role === "admin") return role;
  if (!("member" in role)) return "deployer" in role ? "deployer" : "viewer";
  // An application's name covers its previews.
  return role.member[name.split("--")[0] ?? name] ?? "viewer";
}

export function may({ role }: Application, needed: ApplicationRole): boolean {
  return ROLES.indexOf(role) >= ROLES.indexOf(needed);
}

/** Returns the conditions of an action. On the local page, the kubeconfig's rights count too. */
export function requires(application: Application, needed: ApplicationRole) {
  const { name, namespace } = application;
  const workload = { kind: "Deployment", namespace, name };
  return {
    isForbidden: !may(application, needed),
    needs: namespace && !isShared ? permission("patch", workload) : undefined,
  };
}

/** Returns a commit's short ID. The suffix is that of `git describe --dirty`. */
export function shortId({ id = "", is_modified }: Commit): string {
  return id.slice(0, 7) + (is_modified ? "-dirty" : "");
}
