// The records that the engine and the cluster keep of applications. See crates/apps/DESIGN.md.

import { watch } from "./cluster";
import { poll } from "./live";
import type { KubeObject } from "./objects";
import { hasStatus, request } from "./transport";

const VERSION = 2;
const COMPRESSED_VERSION = 3;

export interface ServiceSummary {
  image: string;
  /** Empty on a cluster, where a built image has its ID as its tag. */
  image_id: string;
  config_hash: string;
  replicas: number;
  is_job: boolean;
}

export interface Commit {
  id: string;
  subject: string;
  author: string;
  /** Whether tracked files of the checkout differed from it. */
  is_modified?: boolean;
}

export interface Release {
  number: number;
  author: { name: string; time: string };
  origin: "up" | "adopted" | { rollback: number };
  outcome: "pending" | "unchecked" | "good" | "failed";
  cause: string;
  services: Record<string, ServiceSummary>;
  is_kept: boolean;
  /** Absent if its code did not come from Git. */
  commit?: Commit;
  /** The fault that it has shown soon after it was found good. */
  late_failure?: string;
}

export interface ApplicationRecord {
  name: string;
  place: "engine" | { cluster?: { namespace: string }; elsewhere?: { host: string } };
  inventory: {
    directory: string;
    volumes: { name: string }[];
    binds: { source: string; service: string; is_writable: boolean }[];
  };
  /** The oldest first. */
  releases: Release[];
  current: number | null;
  transaction: object | null;
}

export interface UnreadableRecord {
  name: string;
  unreadable: string;
}

export interface RecordSecret extends KubeObject {
  data?: { document?: string };
}

export const engineRecords = poll("engine/isopod/apps", 5000, async (signal) => {
  try {
    const route = "engine/isopod/apps?partial=1";
    return await request<(ApplicationRecord | UnreadableRecord)[]>(route, { signal });
  } catch (error) {
    // Docker keeps no records, and a limited socket shows none.
    if (hasStatus(error, 404) || hasStatus(error, 403)) return [];
    throw error;
  }
});

/** Only Secrets of this type reach the browser. They hold no variable. */
export const recordSecrets = watch<RecordSecret>("Secret", undefined, "type=isopod.io/application");

/** Returns the record in a Secret, or the reason why it cannot be read. */
export function decodeRecord({ metadata, data }: RecordSecret): ApplicationRecord | string {
  try {
    const bytes = Uint8Array.from(atob(data?.document ?? ""), (byte) => byte.charCodeAt(0));
    const { version, content } = JSON.parse(new TextDecoder().decode(bytes));
    if (version === COMPRESSED_VERSION) return "the record is too large: use `isopod releases`";
    if (version > VERSION) return `secret/${metadata.name} was written by a newer isopod`;
    if (isRecord(content.application)) return content.application;
  } catch {
    // It is reported below.
  }
  return `secret/${metadata.name} is damaged`;
}

/** Any user of a namespace can write its record, which must not break the list of all. */
function isRecord({ name, releases }: ApplicationRecord): boolean {
  const areTexts = (...values: unknown[]) => values.every((it) => typeof it === "string");
  const isRelease = ({ author, services, commit, late_failure = "" }: Release) =>
    areTexts(author.time, late_failure) &&
    (!commit || areTexts(commit.id, commit.subject, commit.author)) &&
    Object.values(services).every(Boolean);
  return typeof name === "string" && releases.every(isRelease);
}

/** Returns a commit's short ID. The suffix is that of `git describe --dirty`. */
export function shortId({ id, is_modified }: Commit): string {
  return id.slice(0, 7) + (is_modified ? "-dirty" : "");
}

export function currentRelease(record: ApplicationRecord | undefined): Release | undefined {
  return record?.releases.find(({ number }) => number === record.current);
}
