// The key-value store, through `isopod kv`.

import { poll, type Source } from "./live";
import { runCommand } from "./transport";

export const KEY_LIMIT = 1000;
const HISTORY_LIMIT = 20;

export interface Member {
  ID: string;
  name?: string;
  clientURLs?: string[];
  isLearner?: boolean;
}

export interface MemberStatus {
  header: { member_id: string; revision: number };
  version: string;
  dbSize?: number;
  leader?: string;
  errors?: string[];
}

/** One version of a key. The key and the value are in base64. */
export interface KeyValue {
  key: string;
  value?: string;
  create_revision: number;
  mod_revision: number;
  version: number;
}

interface Range {
  header: { revision: number };
  kvs?: KeyValue[];
  count?: number;
}

async function kv<T>(
  command: string,
  flags: Record<string, string>,
  operands: string[],
  signal?: AbortSignal,
): Promise<T> {
  const invocation = {
    command: `kv ${command}`,
    flags: { "write-out": "json", ...flags },
    operands,
  };
  const output = await runCommand(invocation, signal);
  // Member IDs have 64 bits, which a JavaScript number cannot hold.
  return JSON.parse(output.replace(/"(ID|member_id|leader)":(\d+)/g, '"$1":"$2"'));
}

export const members = poll("kv/members", 5000, async (signal) => {
  const flags = { "command-timeout": "2s" };
  return (await kv<{ members: Member[] }>("member list", flags, [], signal)).members;
});

export const memberStatuses = poll("kv/status", 5000, async (signal) => {
  type Output = { Status: MemberStatus }[] | null;
  const endpoints = await kv<Output>("endpoint status", { cluster: "true" }, [], signal);
  return (endpoints ?? []).map(({ Status }) => Status);
});

export function keys(prefix: string): Source<Range> {
  const flags = { prefix: "true", "keys-only": "true", limit: `${KEY_LIMIT}` };
  return poll(`kv/keys/${prefix}`, 2000, (signal) => kv("get", flags, [prefix], signal));
}

/** Returns a key's versions since its creation, the newest first. */
export function keyVersions(key: string): Source<KeyValue[]> {
  let versions: KeyValue[] = [];
  return poll(`kv/key/${key}`, 2000, async (signal) => {
    const get = async (rev: number) =>
      (await kv<Range>("get", { rev: `${rev}` }, [key], signal)).kvs?.[0];
    const newer: KeyValue[] = [];
    let version = await get(0);
    while (version && version.mod_revision !== versions[0]?.mod_revision) {
      newer.push(version);
      const hasEarlier = version.version > 1 && newer.length < HISTORY_LIMIT;
      version = hasEarlier ? await get(version.mod_revision - 1).catch(endIfCompacted) : undefined;
    }
    versions = [...newer, ...(version ? versions : [])].slice(0, HISTORY_LIMIT);
    return versions;
  });
}

/** Deletes a key, and returns the revision of the deletion. It is 0 if there was no such key. */
export async function deleteKey(key: string): Promise<number> {
  const { header, deleted } = await kv<Range & { deleted?: number }>("del", {}, [key]);
  return deleted ? header.revision : 0;
}

export function undoRevision(revision: number): Promise<string> {
  return runCommand({ command: "kv undo", operands: [`${revision}`] });
}

/** Decodes base64. Bytes that are not text are shown as `\xNN`. */
export function decodeBytes(base64 = ""): { text: string; isText: boolean } {
  const binary = atob(base64);
  try {
    const bytes = Uint8Array.from(binary, (character) => character.charCodeAt(0));
    const text = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
    if (!text.includes("\0")) return { text, isText: true };
  } catch {
    // Not UTF-8.
  }
  const hex = (character: string) => `\\x${character.charCodeAt(0).toString(16).padStart(2, "0")}`;
  return { text: binary.replace(/[^ -~]/g, hex), isText: false };
}

/** Ends a key's history where the store was compacted, and passes any other error on. */
function endIfCompacted(error: Error): undefined {
  if (error.message.includes("has been compacted")) return undefined;
  throw error;
}
