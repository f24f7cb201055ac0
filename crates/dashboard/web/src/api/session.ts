// The user of the page, and the services that `isopod dashboard` talks to.

import type { Info, Role } from "../../generated/schema";
import { poll, useLive } from "./live";
import { ApiError, hasSessionKey, isShared, request } from "./transport";

export interface Session {
  version: string;
  /** The engine's socket. */
  engine: string;
  cluster: { server: string; namespace: string } | null;
  /** The value of `--context`. */
  context: string | null;
  plan: { path: string; modified: number | null } | null;
}

export const session = poll("session", 2000, (signal) => request<Session>("session", { signal }));

/** The person who has signed in to the shared page. */
export const identity = poll("identity", 5000, async (signal) => {
  // The audit log would get a refusal for each request.
  if (!hasSessionKey()) throw new ApiError(401, "You are not signed in.");
  return request<Info>("site/engine/v1", { signal });
});

/** Returns the user's role, so that the page offers only what she may do. The server still decides. */
export function useRole(): Role {
  const { data } = useLive(isShared ? identity : undefined);
  return isShared ? (data?.role ?? { viewer: [] }) : "admin";
}
