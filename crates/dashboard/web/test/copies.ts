// The state of replicated volumes. The host has no DRBD, so the test writes the groups' records.

import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { writeFile } from "node:fs/promises";
import { isopod } from "./harness";
import { card, follow, page, row, scenario, see, seeAfterRefresh, shoot } from "./user";

const DRBD_KEY = "key-of-the-peers";
const labels = { "isopod.io/project": "ledger" };
const metadata = { name: "db", namespace: "default", labels };

const APPLICATION = [
  { apiVersion: "v1", kind: "Namespace", metadata: { name: "isopod-replicas" } },
  {
    apiVersion: "v1",
    kind: "PersistentVolumeClaim",
    metadata: { ...metadata, annotations: { "isopod.io/copies": "2" } },
    spec: {
      storageClassName: "replicated",
      accessModes: ["ReadWriteOnce"],
      resources: { requests: { storage: "1Gi" } },
    },
  },
  {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata,
    spec: {
      selector: { matchLabels: labels },
      template: {
        metadata: { labels },
        spec: { containers: [{ name: "db", image: "shop/db:16" }] },
      },
    },
  },
];

async function kubectl(verb: "apply" | "delete", ...items: object[]): Promise<void> {
  await writeFile("/run/objects.json", JSON.stringify({ apiVersion: "v1", kind: "List", items }));
  await isopod("kubectl", verb, "-f", "/run/objects.json");
}

/** Returns the Secret of a group, as isopod-kube-replicas stores it. */
function group(name: string, state: string, [primary, standby]: string[], fields = {}) {
  const record = {
    version: 1,
    namespace: "default",
    name,
    port: 7700,
    secret: DRBD_KEY,
    roles: {
      epoch: 1,
      primary: { node: primary, seat: 0 },
      standby: { node: standby, seat: 0 },
      state,
    },
    sizeBytes: 1 << 30,
    desiredBytes: 1 << 30,
    isFormatted: true,
    isDeleted: false,
    volumes: { "pvc-1": "Published" },
    reports: {},
    ...fields,
  };
  const id = createHash("sha256").update(`default/${name}`).digest("hex");
  return {
    apiVersion: "v1",
    kind: "Secret",
    type: "isopod.io/replica-group",
    metadata: { name: id, namespace: "isopod-replicas" },
    data: { record: Buffer.from(JSON.stringify(record)).toString("base64") },
  };
}

async function followCopies(): Promise<void> {
  const header = page.locator(".page-header");
  const record = async (state: string, nodes: string[], label: string, fields = {}) => {
    await kubectl("apply", group("ledger", state, nodes, fields));
    await seeAfterRefresh(label, card("Copies"));
  };
  await follow("ledger");
  await see("There is no copy yet.", card("Copies"));
  await see("Replicated volume", card("Volumes"));

  await record("Blank", ["a", "b"], "No copy yet");
  await see("wait for a and b to connect", card("Needs attention"));
  await see("Waiting", row("b"));

  await record("Current", ["a", "b"], "Two copies");
  await see("Primary, writes", row("a"));
  await see("Current", row("b"));
  await see("Healthy", header);
  await shoot("two-copies");

  await record("Stale", ["b", "a"], "One copy");
  await see("Primary, writes", row("b"));
  await see("Not connected", row("a"));
  await see("have one copy, on b", card("Needs attention"));
  await see("Degraded", header);
  await shoot("one-copy");

  // The cluster has no node b, so the only complete copy counts as lost.
  await record("Syncing", ["b", "a"], "Catching up");
  await see("the copy on a is incomplete", card("Needs attention"));

  const report = { reservedBytes: 0, isComplete: true, problem: "<b>the disk</b> is full" };
  await record("Current", ["b", "a"], "Two copies", { reports: { a: report } });
  await see("on a: <b>the disk</b> is full", card("Needs attention"));
  await follow("Applications");
  await see("Degraded", row("ledger"));
  await follow("ledger");
  await see("Two copies", card("Copies"));

  await record("Current", ["b", "a"], "Not known", { version: 2 });
  await see("written by a newer isopod", card("Needs attention"));
}

export function copyTests(): void {
  scenario("an application shows the copies of its replicated volumes", "", async () => {
    const other = group("other", "Stale", ["c", "d"]);
    const bodies: Promise<string>[] = [];
    const collect = (response: { text(): Promise<string> }) =>
      bodies.push(response.text().catch(() => ""));
    await kubectl("apply", ...APPLICATION, other);
    page.on("response", collect);
    try {
      await followCopies();
    } finally {
      page.off("response", collect);
      await kubectl("delete", ...APPLICATION.slice(1), other);
      await isopod("kubectl", "delete", "secrets", "--all", "--namespace=isopod-replicas");
    }
    const received = (await Promise.all(bodies)).join();
    assert.match(received, /is_catching_up/);
    assert.doesNotMatch(received, new RegExp(`${DRBD_KEY}|isopod.io/replica-group`));
  });
}
