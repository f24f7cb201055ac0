// A team on the shared page, through the real proxy. The tests run in order, on fixture/team.sh.
//
// With TEAM_SITE=cluster, people enrol at the server `a`, and then work through `b`.
// With `recovered`, the server is lost at the end. With `provider`, people sign in through Gitea.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdir, writeFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { after, before, describe, it } from "node:test";
import type { Browser } from "playwright-core";
import type { AuditEntry, AuditLog, Key, Person } from "../generated/schema";
import { launchBrowser, PATIENCE_MS, patiently, shell } from "./harness";
import { providerTests } from "./provider";
import {
  CA_FILE,
  DIRECTORY,
  DOMAIN,
  Forwarder,
  invitationFrom,
  ORIGIN,
  on,
  statusFor,
  Visitor,
} from "./site";

const IS_CLUSTER = process.env.TEAM_SITE === "cluster";
const PLACE = IS_CLUSTER ? "cluster" : "engine";
/** The server through which people work. */
const SERVER = IS_CLUSTER ? "b" : "a";
const SHOP = "https://shop.team.localhost";

/** Dana's machine has the small client, and an `ssh` that offers only her key. */
const LAPTOP = `export HOME=${DIRECTORY}/laptop PATH=${DIRECTORY}/laptop:$PATH
  export SSL_CERT_FILE=${CA_FILE} BROWSER=true; cd ${DIRECTORY}/shop;`;

let browser: Browser;
let forwarder: Forwarder;
let admin: Visitor;
/** The deployer of the shop, and later its admin. */
let dana: Visitor;
/** The viewer of the shop. */
let vic: Visitor;
let firstInvitation: string;

function onLaptop(command: string): Promise<string> {
  return shell(`${LAPTOP} ${command} 2>&1`).catch(({ stdout }) => Promise.reject(Error(stdout)));
}

function startOnLaptop(command: string) {
  const child = spawn("sh", ["-c", `${LAPTOP} exec ${command} 2>&1`], { timeout: 4 * PATIENCE_MS });
  const ended = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    /** Returns its exit code, which is null if it had to be killed. */
    code: async () => (await ended)[0] as number | null,
    async find(pattern: RegExp): Promise<string> {
      for (let said = ""; ; ) {
        const { value, done } = await lines.next();
        if (done) throw new Error(`${command} has ended: ${said}`);
        const found = pattern.exec(value);
        if (found) return found[0];
        said += `${value}\n`;
      }
    },
  };
}

async function writeProject(name: string, greeting: string): Promise<void> {
  await mkdir(`${DIRECTORY}/${name}`, { recursive: true });
  const file = `services:
  web:
    image: demo
    init: true
    restart: always
    command: sh -c 'echo ${greeting} | tee /tmp/index.html; exec httpd -f -h /tmp'
    environment: {API_KEY: "\${API_KEY:-}"}
    x-isopod: {domain: ${name}.team.localhost, port: 80}
`;
  await writeFile(`${DIRECTORY}/${name}/compose.yaml`, file);
}

function shopSays(greeting: string): Promise<string> {
  return patiently(`curl -sS --insecure ${SHOP} | grep -x ${greeting}`);
}

async function read<T>(path: string): Promise<T> {
  const header = `Authorization: Bearer ${await admin.session()}`;
  return JSON.parse(
    await shell(`curl -fsS --cacert ${CA_FILE} -H '${header}' '${ORIGIN}/v1/${path}'`),
  );
}

async function assertAudited(who: string, isWanted: (entry: AuditEntry) => boolean) {
  const { entries } = await read<AuditLog>("audit?limit=1000");
  const found = entries.some((entry) => entry.who.includes(who) && isWanted(entry));
  assert.ok(found, JSON.stringify(entries, null, 1));
}

/** Returns the newest release in the shop's history. */
async function lastRelease(): Promise<string> {
  const releases: { number: number }[] = JSON.parse(
    await on("a", "isopod releases -p shop -o json"),
  );
  return JSON.stringify(releases.sort((a, b) => b.number - a.number)[0]);
}

async function openShop(visitor: Visitor, tab: string): Promise<void> {
  await visitor.visit("applications");
  for (const name of ["shop", tab]) {
    await visitor.page.locator("main").getByRole("link", { name, exact: true }).click();
  }
}

/** Declares a test. After a failure it prints what each visitor sees. */
function scenario(name: string, body: () => Promise<void>): void {
  it(name, async () => {
    await body().catch(async (error) => {
      const pages = Visitor.all.filter(({ page }) => !page.isClosed());
      const seen = await Promise.all(pages.map(({ page }) => page.locator("body").ariaSnapshot()));
      throw new Error([error.stack, ...seen].join("\nA page shows:\n"));
    });
    assert.deepEqual(Visitor.faults.splice(0), []);
  });
}

async function start(): Promise<void> {
  for (const name of ["shop", "blog"]) {
    await writeProject(name, "one");
    await on("a", `isopod up --wait --cluster=${IS_CLUSTER} ${name}`);
    await on("a", `sh -c 'echo hush | isopod env set -p ${name} --no-release API_KEY'`);
  }
  await shell(`mkdir ${DIRECTORY}/laptop; cd ${DIRECTORY}/laptop; ssh-keygen -q -t ed25519 -N '' -f key
    ln -s "$ISOPOD_REMOTE_BIN" isopod
    printf 'HostName %s\\nIdentityFile %s\\nUserKnownHostsFile %s\\nBatchMode yes\\n' \
      "$(hosts address ${SERVER})" "$PWD/key" "$PWD/../known_hosts" >config
    printf '#!/bin/sh\\nexec /usr/bin/ssh -F %s "$@"\\n' "$PWD/config" >ssh; chmod +x ssh
    git config --file .gitconfig user.name Laptop; git config --file .gitconfig user.email a@b`);

  forwarder = new Forwarder();
  // The certificates are from the proxies' own CA. The client verifies the site's.
  browser = await launchBrowser("--ignore-certificate-errors");
  admin = await Visitor.create(browser);
  dana = await Visitor.create(browser);
  vic = await Visitor.create(browser);
}

async function enrolAdmin(): Promise<void> {
  firstInvitation = await invitationFrom(`expose ${DOMAIN}`);
  await forwarder.pointAt("a");

  await admin.visit("");
  await admin.heading("Sign in");
  await admin.shoot("sign-in");
  await admin.accept(firstInvitation);
  await admin.see("blog", "main");
  assert.deepEqual(await admin.pages(), ["Applications", "Account", "People", "Audit"]);
  assert.deepEqual(await admin.page.context().cookies(), []);

  const first = await admin.session();
  await admin.visit("account");
  await admin.see("session", "tbody");
  await admin.shoot("account");
  await admin.button("Sign out here").click();
  await admin.heading("Sign in");
  assert.equal(await statusFor(first, ""), "401");
  assert.equal(await admin.signIn(), "admin");
}

async function reuseInvitation(): Promise<void> {
  await vic.page.goto(firstInvitation);
  await vic.button("Create a passkey").click();
  await vic.see(/invitation/, "[role=alert]");
  await vic.shoot("invitation");
  assert.equal(await vic.countPasskeys(), 0);
  assert.equal(await vic.session(), "");
  await vic.button("Discard the invitation").click();
  await vic.heading("Sign in");
}

async function addPeople(): Promise<void> {
  await admin.visit("people");
  await admin.page.getByRole("textbox", { name: "Name" }).fill("dana");
  await admin.page.getByLabel("Application 1").fill("shop");
  await admin.page.getByLabel("Role 1").selectOption("deployer");
  await admin.shoot("people");
  await admin.button("Add and invite").click();
  const link = await admin.page.getByRole("textbox", { name: "Link" }).inputValue();
  await admin.shoot("invite");
  await admin.page.keyboard.press("Escape");

  await dana.accept(link);
  await vic.accept(await invitationFrom("people add vic --role shop=viewer"));
  assert.deepEqual([await dana.seeName(), await vic.seeName()], ["dana", "vic"]);
}

async function changeServer(): Promise<void> {
  await on("b", `isopod site expose ${DOMAIN}`);
  await forwarder.pointAt("b");
  await vic.visit("account");
  await vic.button("Sign out here").click();
  assert.equal(await vic.signIn(), "vic");
}

async function seeOwnApplication(): Promise<void> {
  for (const visitor of [dana, vic]) {
    await visitor.visit("applications");
    await visitor.see("shop", "tbody");
    assert.deepEqual(await visitor.page.locator("tbody .name").allTextContents(), ["shop"]);
    assert.deepEqual(await visitor.pages(), ["Applications", "Account"]);
    await visitor.visit("people");
    await visitor.see("There is no such page");

    const session = await visitor.session();
    assert.equal(await statusFor(session, "/apps/shop"), "200");
    for (const path of ["/apps/blog", "/apps/blog/logs", "/audit", "/people", "/keys"]) {
      assert.equal(await statusFor(session, path), "403", path);
    }
  }
  assert.equal(await statusFor(await vic.session(), "/apps/shop/logs"), "403");
  await assertAudited("vic", (it) => it.application === "blog" && it.status === 403);
}

async function logInAndDeploy(): Promise<void> {
  const login = startOnLaptop(`isopod site login ${ORIGIN}`);
  await dana.page.goto(await login.find(/https:\S+#\/authorize\S+/));
  await dana.see("will act as dana");
  await dana.shoot("authorize");
  await dana.button("Authorize").click();
  assert.equal(await login.code(), 0);
  await dana.page.waitForURL(/^http:\/\/127\.0\.0\.1:/);

  await writeProject("shop", "two");
  await onLaptop(`isopod up --host ${ORIGIN}`);
  await shopSays("two");
  assert.match(await lastRelease(), /dana/);
  await assert.rejects(onLaptop(`isopod up --host ${ORIGIN} -p blog`), /blog/);

  await dana.visit("authorize/1@shop.team.localhost/challenge/name");
  await dana.heading("This link is damaged");
}

async function rollBack(): Promise<void> {
  await openShop(vic, "Releases");
  await vic.see("Current", "main");
  assert.equal(await vic.button(/^Roll back/).count(), 0);

  await openShop(dana, "Releases");
  await dana.agree("Roll back shop to release 1");
  await dana.page.getByRole("dialog").waitFor({ state: "detached" });
  await shopSays("one");
  assert.match(await lastRelease(), /^(?=.*rollback).*dana/);
  await assertAudited("dana", (it) => /rollback/.test(it.action) && it.address === "192.0.2.254");

  await admin.visit("audit");
  await admin.see("rollback", "tbody");
  await admin.shoot("audit");
  await admin.page.getByRole("searchbox").fill("dana rollback");
  await admin.page.locator("tbody button").first().click();
  await admin.see("192.0.2.254", "dialog");
  await admin.page.keyboard.press("Escape");
}

async function requestFromSibling(): Promise<void> {
  const people = async () => (await read<Person[]>("people")).map((it) => [it.name, it.role]);
  const before = await people();
  const session = await admin.session();

  await admin.page.goto(SHOP);
  await admin.see("one");
  const outcomes = await admin.page.evaluate(async (origin) => {
    const outcome = (work: Promise<unknown>) => work.then(Boolean, () => false);
    const challenge = new Uint8Array(32);
    const credentials = "include";
    const body = '{"reset": true}';
    const reset = `${origin}/v1/people/vic/invitations`;
    // A browser sends this one without asking the server first.
    await outcome(fetch(reset, { method: "POST", mode: "no-cors", credentials, body }));
    const publicKey = { challenge, rpId: new URL(origin).host };
    return {
      session: localStorage.getItem("isopod.key") !== null,
      read: await outcome(fetch(`${origin}/v1/people`, { credentials })),
      remove: await outcome(fetch(`${origin}/v1/people/vic`, { method: "DELETE", credentials })),
      passkey: await outcome(navigator.credentials.get({ publicKey })),
    };
  }, ORIGIN);
  assert.deepEqual(outcomes, { session: false, read: false, remove: false, passkey: false });
  const status = await statusFor(session, "/people/vic", "-X DELETE", `-H 'Origin: ${SHOP}'`);
  assert.match(status, /^40[13]$/);

  await admin.visit("");
  assert.deepEqual(await people(), before);
  assert.equal(await statusFor(await vic.session(), ""), "200");
}

async function useKey(): Promise<void> {
  const asRoot = (command: string) => on("a", `ssh ${SERVER} isopod ${command}`);
  await asRoot("deploy init shop");
  await assert.rejects(
    asRoot(`deploy allow --person dna shop <${DIRECTORY}/laptop/key.pub`),
    /no person "dna"/,
  );
  await asRoot(`deploy allow --person dana --days 7 shop <${DIRECTORY}/laptop/key.pub`);

  await writeProject("shop", "three");
  await onLaptop(
    "git init -q -b main; git add .; git commit -qm three; git push root@server:shop main",
  );
  await shopSays("three");
  assert.match(await lastRelease(), /dana/);
  assert.match(await onLaptop("isopod releases --host ssh://root@server"), /three/);

  const [key] = await read<Key[]>("keys");
  assert.equal(key?.person, "dana");
  assert.ok(key.expires && key.last_used, JSON.stringify(key));
}

async function removeDana(): Promise<void> {
  await admin.visit("people/dana");
  await admin.page.getByLabel("Role 1").selectOption("admin");
  await admin.agree("Change the role");
  await admin.see("admin of shop", "dl");
  await admin.shoot("person");

  await openShop(dana, "Logs");
  await dana.see("three", ".log");
  await dana.page.reload();
  await openShop(dana, "Terminal");
  await dana.see("#", ".xterm-rows");
  await dana.page.keyboard.type("echo $((6 * 7))\n");
  await dana.see("42", ".xterm-rows");
  await assertAudited("dana", (it) => /^open a terminal in .*web/.test(it.action));
  const session = await dana.session();
  // The server must end the terminal. A page that learns of the removal would close it by itself.
  await dana.page.route(/\/v1\b/, (route) => route.abort());
  const token = await onLaptop("grep -o 'isopod_[0-9a-f]*' $HOME/.config/isopod/logins.json");
  const output = `${ORIGIN}/v1/apps/shop/output?service=web`;
  const logs = [
    `curl -sS --no-buffer --cacert ${CA_FILE} -H 'Authorization: Bearer ${token}' '${output}'`,
    "isopod logs --follow --host ssh://root@server web",
  ].map(startOnLaptop);
  for (const log of logs) await log.find(/three/);

  if (IS_CLUSTER) {
    assert.match(await on("a", "isopod site people rm dana 2>&1"), /API_KEY/);
  } else {
    await admin.agree("Remove dana");
    await admin.see("shop: API_KEY", "dialog");
    assert.doesNotMatch(await admin.page.getByRole("dialog").innerText(), /blog/);
    await admin.shoot("removed");
    await admin.page.keyboard.press("Escape");
  }

  await dana.button("New shell").waitFor();
  await dana.page.unrouteAll();
  for (const log of logs) assert.notEqual(await log.code(), null);
  await dana.heading("Sign in");
  for (const secret of [session, token]) assert.equal(await statusFor(secret, ""), "401");
  await assert.rejects(dana.signIn(), assert.AssertionError);
  await assert.rejects(onLaptop(`isopod releases --host ${ORIGIN}`));
  await assert.rejects(onLaptop("isopod releases --host ssh://root@server"));
  await assert.rejects(
    onLaptop("git commit -qm four --allow-empty; git push root@server:shop main"),
  );
  assert.doesNotMatch(await lastRelease(), /four/);
}

async function recover(): Promise<void> {
  const token = await on("a", "isopod site tokens add --person vic script");
  assert.equal(await statusFor(token, ""), "200");
  await on("a", `isopod site backups set ${DIRECTORY}/backups --recovery-file recovery`);
  await on("a", "isopod backup");

  await shell("hosts power-off a; hosts create new");
  await on("new", "isopod site recover --take-over recovery");
  await forwarder.pointAt("new");
  await shopSays("three");

  assert.equal(await statusFor(token, ""), "401");
  for (const [visitor, name] of [
    [admin, "admin"],
    [vic, "vic"],
  ] as const) {
    assert.equal(await statusFor(await visitor.session(), ""), "401");
    await visitor.visit("applications");
    assert.equal(await visitor.signIn(), name);
  }
  await vic.see("shop", "tbody");
  assert.equal(await statusFor(await vic.session(), "/apps/blog"), "403");
  await assert.rejects(dana.signIn(), assert.AssertionError);
  await assertAudited("dana", (it) => /rollback/.test(it.action));
}

describe(`a team on the ${PLACE}`, () => {
  before(start);
  after(async () => {
    forwarder?.close();
    await browser?.close();
  });
  scenario("the first invitation makes an admin, who signs in with a passkey", enrolAdmin);
  scenario("an invitation works once", reuseInvitation);
  if (process.env.TEAM_SITE === "provider") return providerTests(scenario, () => browser);

  scenario("people are added on the page and by a command", addPeople);
  if (IS_CLUSTER) scenario("sessions and passkeys work on another server", changeServer);
  scenario("a viewer and a deployer see only their application", seeOwnApplication);
  scenario("the client signs in through the browser, and deploys", logInAndDeploy);
  scenario("a rollback on the page is the person's, in the history and the audit log", rollBack);
  scenario("a page on a sibling domain changes nothing", requestFromSibling);
  scenario("a person's SSH key pushes and reaches the API", useKey);
  scenario("a removal ends the person's session, token, key, logs and terminal", removeDana);
  if (process.env.TEAM_SITE === "recovered") {
    scenario("an empty machine gets people and passkeys back, but no session or token", recover);
  }
});
