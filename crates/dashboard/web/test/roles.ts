// What the reads and streams behind the application pages give a role, asked on the engine's socket.

import assert from "node:assert/strict";
import { mkdir, rm, writeFile } from "node:fs/promises";
import http from "node:http";
import type { AppHealth, Role } from "../generated/schema";
import type { Place } from "./gallery";
import { isopod, shell } from "./harness";
import { scenario } from "./user";

const DIRECTORY = "/run/vault";
const TOKEN = "correct-horse-battery";
const OWNER: Role = { member: { vault: "admin" } };

const HANDSHAKE = {
  connection: "Upgrade",
  upgrade: "websocket",
  "sec-websocket-version": "13",
  "sec-websocket-key": "dGhlIHNhbXBsZSBub25jZQ==",
};

/** Each service's settings, and whether an admin of the application gets a terminal in it. */
const SERVICES: Record<string, [object, boolean]> = {
  plain: [{ volumes: ["data:/data", "/tmp"], environment: { TOKEN: "$TOKEN" } }, true],
  capable: [{ cap_add: ["NET_ADMIN"] }, false],
  mounted: [{ volumes: ["/usr/share:/share:ro"] }, false],
  networked: [{ network_mode: "host" }, false],
};

/** Returns the status and the body of an answer. A stream is read until it has `until`. */
function ask(role: Role, path: string, headers = {}, until?: string): Promise<[number, string]> {
  const options = {
    socketPath: "/run/isopod.sock",
    path: `/v1/${path}`,
    headers: { ...headers, "isopod-caller": JSON.stringify({ role }) },
  };
  return new Promise((resolve, reject) => {
    const request = http.get(options, async (response) => {
      let body = "";
      for await (const piece of response) {
        body += piece;
        if (until && body.includes(until)) break;
      }
      resolve([response.statusCode ?? 0, body]);
    });
    request.on("error", reject).on("upgrade", (_, socket) => {
      socket.destroy();
      resolve([101, ""]);
    });
  });
}

async function deploy(place: Place): Promise<void> {
  const command = ["sh", "-c", "printf key=; sleep 1; echo $$TOKEN.; exec sleep 99999"];
  const common = { image: "shop/db:16", stop_grace_period: "0s", command };
  const services = Object.entries(SERVICES).map(([name, [own]]) => [name, { ...common, ...own }]);
  const project = { services: Object.fromEntries(services), volumes: { data: {} } };
  await mkdir(DIRECTORY);
  await writeFile(`${DIRECTORY}/compose.yaml`, JSON.stringify(project));

  const flag = `--cluster=${place === "cluster"}`;
  await shell(`printf ${TOKEN} | isopod env set -p vault ${flag} --no-release TOKEN`);
  await isopod("up", "--wait", flag, DIRECTORY);
}

async function examine(place: Place): Promise<void> {
  // A project of the same name in another namespace is somebody else's.
  await isopod("kubectl", "create", "deployment", "vault", "--image=shop/db:16", "--replicas=0");
  await isopod("kubectl", "label", "deployment", "vault", "isopod.io/project=vault");
  const places = async (role: Role, query = "") => {
    const all: AppHealth[] = JSON.parse((await ask(role, `health${query}`))[1]);
    return all.map((health) => [health.name, health.place]);
  };
  const own = ["vault", place === "engine" ? "engine" : { cluster: { namespace: "vault" } }];
  assert.deepEqual(await places({ viewer: ["vault"] }), [own]);
  assert.equal((await places("admin", "?application=vault")).length, 2);

  const log = await ask({ deployer: ["vault"] }, "apps/vault/output?service=plain", {}, ".");
  assert.deepEqual(log, [200, "key=<stored TOKEN>.\n"]);
  const [status] = await ask(OWNER, "apps/vault/output?instance=shop-web-1");
  assert.equal(status, 404);

  for (const [service, [, isAllowed]] of Object.entries(SERVICES)) {
    const path = `apps/vault/terminal?service=${service}`;
    const [status, body] = await ask(OWNER, path, HANDSHAKE);
    assert.equal(status, isAllowed ? 101 : 403, `${service}: ${body}`);
    assert.deepEqual(await ask("admin", path, HANDSHAKE), [101, ""], service);
  }
}

export function roleTests(): void {
  for (const place of ["engine", "cluster"] as const) {
    scenario(`a role on the ${place} gets no namesake, secret or host`, "", async () => {
      try {
        await deploy(place);
        await examine(place);
      } finally {
        await isopod("kubectl", "delete", "deployment", "vault", "--ignore-not-found");
        const flags = ["--project-name=vault", `--cluster=${place === "cluster"}`];
        const volumes = place === "engine" ? ["--volumes"] : [];
        await isopod("down", ...flags, ...volumes, "--accept=stop");
        await isopod("kubectl", "delete", "namespace", "vault", "--ignore-not-found");
        await rm(DIRECTORY, { recursive: true, force: true });
      }
    });
  }
}
