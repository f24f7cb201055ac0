// The services that this run of the dashboard talks to.

import { poll } from "./live";
import { request } from "./transport";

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
