// The signed-in page that the tests share, and the things that a user does on it.

import assert from "node:assert/strict";
import { it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import type { Browser, Locator, Page, Request } from "playwright-core";
import {
  type Dashboard,
  launchBrowser,
  openPage,
  PATIENCE_MS,
  PLAN_FILE,
  startDashboard,
  visit,
} from "./harness";

export let browser: Browser;
export let dashboard: Dashboard;
export let page: Page;
export let firstLink: string;

/** Uncaught errors, violations of the content security policy, and requests to other origins. */
const faults: string[] = [];
let writeCount = 0;

export async function signIn(): Promise<void> {
  dashboard = startDashboard("--plan", PLAN_FILE);
  browser = await launchBrowser();
  firstLink = await dashboard.nextLink();
  page = await openPage(browser, firstLink);
  page.on("pageerror", (error) => faults.push(`${error.stack}`));
  page.on("console", (message) => {
    if (/Content Security Policy|Trusted/.test(message.text())) faults.push(message.text());
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(firstLink).origin) faults.push(request.url());
    if (isWrite(request)) writeCount++;
  });
}

export async function stop(): Promise<void> {
  dashboard.stop();
  await browser.close();
}

/** The routes that only read, although they are requested with POST. */
const READING_POSTS = /\/(selfsubjectrulesreviews|files|preview)$/;
const WRITING_COMMANDS = /undo|del|backup create/;

/** Returns whether a request changes something, and so must wait for the user's consent. */
function isWrite(request: Request): boolean {
  const isHealthCheck = request.postData() === '{"Action":"Health"}';
  if (isHealthCheck || READING_POSTS.test(request.url())) return false;
  if (request.method() === "PUT" && request.postDataJSON().is_dry_run) return false;
  if (!request.url().endsWith("/api/command")) return request.method() !== "GET";

  // A restore writes only with `--yes`.
  const { command, flags } = request.postDataJSON();
  return WRITING_COMMANDS.test(command) || Boolean(flags?.yes);
}

/** Declares a test that starts on a page. `DASHBOARD_TEST` is a pattern that selects tests by name. */
export function scenario(name: string, route: string, body: () => Promise<void>): void {
  if (!new RegExp(process.env.DASHBOARD_TEST ?? "").test(name)) return;
  it(name, async () => {
    await page.keyboard.press("Escape");
    await visit(page, route);
    await body().catch(async (error) => {
      throw new Error(
        `${error.stack}\nThe page shows:\n${await page.locator("body").ariaSnapshot()}`,
      );
    });
    assert.deepEqual(faults.splice(0), []);
  });
}

/** Waits until an element within `scope` has the text. */
export function see(text: string | RegExp, scope: Locator = page.locator("main")): Promise<void> {
  return scope.getByText(text).first().waitFor();
}

/** Waits for a text without waiting for the next poll, as when a user returns to the tab. */
export async function seeAfterRefresh(...wanted: Parameters<typeof see>): Promise<void> {
  await page.evaluate(() => document.dispatchEvent(new Event("visibilitychange")));
  await see(...wanted);
}

export function row(name: string): Locator {
  return page.locator("tbody tr").filter({ has: page.getByText(name, { exact: true }) });
}

export function card(title: string): Locator {
  return page.getByRole("region", { name: title, exact: true });
}

export function dialog(): Locator {
  return page.getByRole("dialog");
}

export function press(name: string | RegExp): Promise<void> {
  return page.getByRole("button", { name, exact: true }).first().click();
}

export function follow(name: string): Promise<void> {
  return page.locator("main").getByRole("link", { name, exact: true }).click();
}

/** Presses an action's button, checks that nothing is written before the answer, and agrees. */
export async function agree(name: string | RegExp, amount?: number): Promise<void> {
  const before = writeCount;
  await press(name);
  if (amount !== undefined) await dialog().getByRole("spinbutton").fill(`${amount}`);
  const button = dialog().locator("button[type=submit]");
  await button.hover();
  assert.equal(writeCount, before, `${name} acted before it asked`);
  await button.click();
}

/** Agrees to an action, and waits for its success. */
export async function confirm(name: string | RegExp, amount?: number): Promise<void> {
  await agree(name, amount);
  await dialog().getByRole("button", { name: "Working…" }).waitFor({ state: "detached" });
  assert.deepEqual(await dialog().allTextContents(), []);
}

export async function eventually(read: () => Promise<unknown>, expected: unknown): Promise<void> {
  const deadline = Date.now() + PATIENCE_MS;
  let actual = await read();
  while (Date.now() < deadline && actual !== expected) {
    await sleep(200);
    actual = await read();
  }
  assert.equal(actual, expected);
}

/** Opens the Terminal tab, and checks input, output, the window's size and the shell's end. */
export async function exerciseTerminal(): Promise<void> {
  await follow("Terminal");
  const screen = page.locator(".xterm-rows");
  await see("#", screen);
  // The window's size travels apart from the input, and may arrive later.
  const rows = await screen.locator("> div").count();
  await page.keyboard.type(`until stty size | grep -q '^${rows} '; do sleep 1; done; `);
  await page.keyboard.type("echo $((6 * 7))-$(stty size | cut -d' ' -f1)\n");
  await see(`42-${rows}`, screen);
  await page.keyboard.type("exit\n");
  await see("The shell has ended.");
  await press("New shell");
  await screen.getByText("42-").waitFor({ state: "detached" });
  await see("#", screen);
  await page.keyboard.press("Shift+Tab");
  assert.equal(await page.locator(".xterm :focus").count(), 0);
}

export async function seeCharts(): Promise<void> {
  await see(/^[\d.]+%$/, card("CPU"));
  await see(/^[\d.]+ [KMG]iB$/, card("Memory"));
  await card("Memory").locator("canvas").waitFor();
}

/** Saves the page wide and narrow, if `DASHBOARD_SHOTS` names a directory. */
export async function shoot(name: string): Promise<void> {
  if (!process.env.DASHBOARD_SHOTS) return;
  for (const width of [390, 1280]) {
    await page.setViewportSize({ width, height: 720 });
    await page.screenshot({
      path: `${process.env.DASHBOARD_SHOTS}/${name}.${width}.png`,
      fullPage: true,
    });
  }
}
