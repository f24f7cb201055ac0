// Starts the dashboard and Chromium on the host that fixture/start.sh has prepared.

import { execFile, spawn } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, writeFile } from "node:fs/promises";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { type Browser, chromium, type Page } from "playwright-core";

/** Generous, because the suites share a small machine. */
export const PATIENCE_MS = 90_000;
export const PLAN_FILE = "/run/infra/change.plan";

export async function isopod(...words: string[]): Promise<string> {
  const { stdout } = await promisify(execFile)("isopod", words, { maxBuffer: 1 << 28 });
  return stdout.trim();
}

export async function shell(script: string): Promise<string> {
  return (await promisify(execFile)("sh", ["-ec", script])).stdout.trim();
}

/** Runs a script until it succeeds. */
export async function patiently(script: string): Promise<string> {
  for (const deadline = Date.now() + PATIENCE_MS; Date.now() < deadline; await sleep(500)) {
    const output = await shell(script).catch(() => undefined);
    if (output !== undefined) return output;
  }
  return shell(script);
}

export async function configureBackups(): Promise<void> {
  if (existsSync("/run/backups")) return;
  await mkdir("/etc/isopod", { recursive: true });
  await writeFile("/run/password", "secret");
  await writeFile("/etc/isopod/backup.yaml", "{repo: /run/backups, password-file: /run/password}");
  await isopod("backup", "init");
}

export interface Dashboard {
  /** Returns the next link that it prints. */
  nextLink(): Promise<string>;
  stop(): void;
}

/** Starts a dashboard. `DASHBOARD_ASSETS` names a page to use in place of the embedded one. */
export function startDashboard(...flags: string[]): Dashboard {
  const assets = process.env.DASHBOARD_ASSETS;
  const words = ["dashboard", ...flags, ...(assets ? ["--assets", assets] : [])];
  const child = spawn("isopod", words);
  let errors = "";
  child.stderr.on("data", (text) => {
    errors += text;
  });
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  return {
    async nextLink() {
      const { value, done } = await lines.next();
      if (done) throw new Error(`the dashboard ended: ${errors}`);
      return value;
    },
    stop: () => child.kill(),
  };
}

export function launchBrowser(...flags: string[]): Promise<Browser> {
  const candidates = (process.env.PATH ?? "").split(":").map((folder) => `${folder}/chromium`);
  return chromium.launch({
    executablePath: process.env.CHROMIUM ?? candidates.find(existsSync),
    timeout: PATIENCE_MS,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE 192.0.2.254, EXCLUDE *.localhost",
      ...flags,
    ],
  });
}

/** Opens an address in a new browser profile. */
export async function openPage(browser: Browser, address: string): Promise<Page> {
  const context = await browser.newContext({ viewport: { width: 1280, height: 720 } });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  await page.goto(address);
  await page.locator("main").waitFor();
  return page;
}

export async function visit(page: Page, route: string): Promise<void> {
  await page.evaluate((hash) => location.assign(hash), `#/${route}`);
}
