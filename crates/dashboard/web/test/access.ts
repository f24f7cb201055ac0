// Tokens, the Host and Origin checks, and the limits of a session.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import http from "node:http";
import { openPage, startDashboard, visit } from "./harness";
import { browser, dashboard, firstLink, page, scenario, see } from "./user";

const HANDSHAKE = {
  Connection: "Upgrade",
  Upgrade: "websocket",
  "Sec-WebSocket-Version": "13",
  "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA==",
};

function statusOf(
  path: string,
  headers: Record<string, string>,
  body?: unknown,
): Promise<number | undefined> {
  return new Promise((resolve, reject) => {
    const method = body === undefined ? "GET" : "POST";
    const request = http.request(new URL(path, firstLink), { method, headers, agent: false });
    const finish = (response: http.IncomingMessage) => {
      resolve(response.statusCode);
      response.socket.destroy();
    };
    request.on("response", finish).on("upgrade", finish).on("error", reject);
    request.end(JSON.stringify(body));
  });
}

export async function sessionKey(): Promise<string> {
  return (await page.evaluate(() => localStorage.getItem("isopod.key"))) ?? "";
}

export function accessTests(): void {
  scenario("a request without the token is refused on every route", "overview", async () => {
    for (const route of [
      "session",
      "site/engine/v1/apps",
      "engine/containers/json",
      "cluster/api/v1/pods",
      "nothing",
    ]) {
      assert.equal(await statusOf(`/api/${route}`, {}), 401, route);
      assert.equal(await statusOf(`/api/${route}`, { Authorization: "Bearer 00" }), 401, route);
    }
    for (const route of ["login", "command", "engine/containers/scratchpad/stop"]) {
      assert.equal(await statusOf(`/api/${route}`, {}, {}), 401, route);
    }
    for (const route of [
      "site-stream",
      "engine-stream",
      "engine-exec",
      "cluster-stream",
      "cluster-exec",
    ]) {
      assert.equal(await statusOf(`/api/${route}/events`, HANDSHAKE), 401, route);
    }
  });

  scenario("another Host or Origin is refused even with the key", "overview", async () => {
    const key = await sessionKey();
    const signed = { Authorization: `Bearer ${key}` };
    const stream = { ...HANDSHAKE, "Sec-WebSocket-Protocol": `isopod, isopod.key.${key}` };
    const otherPort = { Origin: "http://127.0.0.1:1" };
    assert.equal(await statusOf("/api/session", signed), 200);
    assert.equal(await statusOf("/api/session", { ...signed, ...otherPort }), 403);
    assert.equal(await statusOf("/api/session", { ...signed, Host: "shop.example" }), 403);
    assert.equal(await statusOf("/", { Host: "shop.example" }), 403);
    assert.equal(await statusOf("/api/engine-stream/events", stream), 101);
    assert.equal(await statusOf("/api/engine-stream/events", { ...stream, ...otherPort }), 403);
    assert.equal(await statusOf("/api/command", signed, { command: "infra apply" }), 403);
  });

  scenario("a link works once, and leaves no cookie or token behind", "overview", async () => {
    assert.deepEqual(await page.context().cookies(), []);
    const visitor = await openPage(browser, firstLink);
    await see("Open the link from your terminal", visitor.locator("main"));
    await visitor.goto(await dashboard.nextLink());
    await visitor.getByRole("heading", { name: "Applications", level: 1 }).waitFor();
    assert.doesNotMatch(visitor.url(), /token/);
    const response = await visitor.reload();
    assert.match(
      response?.headers()["content-security-policy"] ?? "",
      /^default-src 'none'; script-src 'self';/,
    );
    await visitor.getByRole("heading", { name: "Applications", level: 1 }).waitFor();
    await visitor.context().close();
  });

  scenario("the page has only the rights of its kubeconfig", "overview", async () => {
    const limited = startDashboard("--kubeconfig", await viewerKubeconfig());
    try {
      const viewer = await openPage(browser, await limited.nextLink());
      await visit(viewer, "nodes");
      await see("You have no access to this", viewer.locator("main"));
      await visit(viewer, "pods");
      await see("catalog-0", viewer.locator("main"));
      await visit(viewer, "edit/StatefulSet/default/catalog");
      await see("kind: StatefulSet", viewer.locator("pre"));
      const review = viewer.waitForResponse(/selfsubjectrulesreviews/);
      await viewer.reload();
      await review;
      await visit(viewer, "workloads");
      await see("storefront", viewer.locator("main"));
      assert.equal(await viewer.locator("td .actions button").count(), 0);
      await viewer.context().close();
    } finally {
      limited.stop();
    }
  });
}

/** Sends a request to the API server through the dashboard, as the administrator. */
export async function createObject(path: string, object: unknown, key: string) {
  const response = await fetch(new URL(`/api/cluster${path}`, firstLink), {
    method: "POST",
    headers: { Authorization: `Bearer ${key}`, "Content-Type": "application/json" },
    body: JSON.stringify(object),
  });
  const text = await response.text();
  assert.ok(response.ok, text);
  return JSON.parse(text);
}

/** Writes the kubeconfig of a user who may only view the namespace `default`. */
async function viewerKubeconfig(): Promise<string> {
  const key = await sessionKey();
  const binding = {
    metadata: { name: "viewer" },
    roleRef: { kind: "ClusterRole", name: "view" },
    subjects: [{ kind: "ServiceAccount", name: "default", namespace: "default" }],
  };
  await createObject(
    "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings",
    binding,
    key,
  );
  const { status } = await createObject(
    "/api/v1/namespaces/default/serviceaccounts/default/token",
    {},
    key,
  );
  const kubeconfig = {
    "current-context": "viewer",
    contexts: [{ name: "viewer", context: { cluster: "lab", user: "viewer" } }],
    clusters: [
      {
        name: "lab",
        cluster: { server: "https://127.0.0.1:6443", "insecure-skip-tls-verify": true },
      },
    ],
    users: [{ name: "viewer", user: { token: status.token } }],
  };
  await writeFile("/run/viewer.kubeconfig", JSON.stringify(kubeconfig));
  return "/run/viewer.kubeconfig";
}
