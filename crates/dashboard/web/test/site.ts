// The site of fixture/team.sh, and the people who visit it.

import assert from "node:assert/strict";
import { appendFile } from "node:fs/promises";
import net from "node:net";
import type { Browser, CDPSession, Locator, Page } from "playwright-core";
import { PATIENCE_MS, patiently, shell } from "./harness";

export const DOMAIN = "isopod.team.localhost";
export const ORIGIN = `https://${DOMAIN}`;
export const DIRECTORY = process.env.TEAM_DIR ?? "";
/** The CAs of all the proxies that the domain has led to. */
export const CA_FILE = `${DIRECTORY}/ca.pem`;

/** Runs a command line as root of a host. */
export function on(host: string, command: string): Promise<string> {
  return shell(`cd ${DIRECTORY}; on ${host} ${command}`);
}

/** Runs a command of `isopod site`, and returns the link that it prints. */
export async function invitationFrom(command: string): Promise<string> {
  const output = await on("a", `isopod site ${command} 2>&1`);
  const link = output.match(/https:\S+#invitation=\S+/)?.[0];
  assert.ok(link, output);
  return link;
}

/** Stands in for DNS: forwards the local HTTPS port to one server, without reading the bytes. */
export class Forwarder {
  private address = "";
  private readonly sockets = new Set<net.Socket>();
  private readonly server = net.createServer((visitor) => {
    const upstream = net.connect(443, this.address);
    for (const socket of [visitor, upstream]) {
      this.sockets.add(socket);
      socket.on("error", () => [visitor.destroy(), upstream.destroy()]);
    }
    visitor.pipe(upstream).pipe(visitor);
  });

  constructor() {
    this.server.listen(443, "127.0.0.1");
  }

  async pointAt(host: string): Promise<void> {
    await appendFile(CA_FILE, `${await on(host, "isopod proxy ca")}\n`);
    this.address = await shell(`hosts address ${host}`);
    for (const socket of this.sockets) socket.destroy();
    await patiently(`curl -fsS --cacert ${CA_FILE} ${ORIGIN}/v1/sign-in`);
  }

  close(): void {
    this.server.close();
    for (const socket of this.sockets) socket.destroy();
  }
}

/** A browser profile with an authenticator of its own. */
export class Visitor {
  /** Uncaught errors, and violations of the content security policy. */
  static readonly faults: string[] = [];
  static readonly all: Visitor[] = [];

  private constructor(
    readonly page: Page,
    private readonly devTools: CDPSession,
    private readonly authenticatorId: string,
  ) {}

  static async create(browser: Browser): Promise<Visitor> {
    const context = await browser.newContext({ viewport: { width: 1280, height: 720 } });
    context.setDefaultTimeout(PATIENCE_MS);
    const assets = process.env.DASHBOARD_ASSETS;
    for (const name of assets ? ["app.js", "app.css"] : []) {
      const path = `${assets}/${name}`;
      await context.route(`${ORIGIN}/${name}`, (route) => route.fulfill({ path }));
    }

    const page = await context.newPage();
    page.on("pageerror", (error) => Visitor.faults.push(`${error.stack}`));
    page.on("console", (message) => {
      if (/Content Security Policy|Trusted/.test(message.text()))
        Visitor.faults.push(message.text());
    });

    const devTools = await context.newCDPSession(page);
    await devTools.send("WebAuthn.enable");
    const { authenticatorId } = await devTools.send("WebAuthn.addVirtualAuthenticator", {
      options: {
        protocol: "ctap2",
        transport: "internal",
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
      },
    });
    const visitor = new Visitor(page, devTools, authenticatorId);
    Visitor.all.push(visitor);
    return visitor;
  }

  async countPasskeys(): Promise<number> {
    const { authenticatorId } = this;
    const answer = await this.devTools.send("WebAuthn.getCredentials", { authenticatorId });
    return answer.credentials.length;
  }

  async visit(route: string): Promise<void> {
    await this.page.goto(`${ORIGIN}/#/${route}`);
  }

  button(name: string | RegExp): Locator {
    return this.page.getByRole("button", { name, exact: true }).first();
  }

  pages(): Promise<string[]> {
    return this.page.getByRole("navigation", { name: "Pages" }).locator("a").allTextContents();
  }

  heading(name: string): Promise<void> {
    return this.page.getByRole("heading", { name, level: 1, exact: true }).waitFor();
  }

  see(text: string | RegExp, scope = "body"): Promise<void> {
    return this.page.locator(scope).getByText(text).first().waitFor();
  }

  /** Presses an action's button, and agrees to its question. */
  async agree(name: string | RegExp): Promise<void> {
    await this.button(name).click();
    await this.page.getByRole("dialog").locator("button[type=submit]").click();
  }

  /** Accepts an invitation with a new passkey, by the keyboard alone. */
  async accept(link: string): Promise<void> {
    await this.page.goto(link);
    await this.heading("You are invited");
    assert.doesNotMatch(this.page.url(), /invitation/);
    await this.page.keyboard.press("Tab");
    await this.page.keyboard.press("Enter");
    await this.seeName();
  }

  async signIn(): Promise<string> {
    await this.button("Sign in with a passkey").click();
    return this.seeName();
  }

  /** Returns the name under which the page is signed in, and fails with the page's error. */
  async seeName(): Promise<string> {
    const name = this.page.getByText(/^Signed in as /);
    const refusal = this.page.locator(".gate").getByRole("alert");
    await name.or(refusal).waitFor();
    assert.deepEqual(await refusal.allTextContents(), []);
    return (await name.getAttribute("title")) ?? "";
  }

  async session(): Promise<string> {
    return (await this.page.evaluate(() => localStorage.getItem("isopod.key"))) ?? "";
  }

  /** Checks that the page fits a phone, and saves it if `DASHBOARD_SHOTS` names a directory. */
  async shoot(name: string): Promise<void> {
    const directory = process.env.DASHBOARD_SHOTS;
    for (const width of [390, 1280]) {
      await this.page.setViewportSize({ width, height: 720 });
      const needed = await this.page.evaluate(() => document.documentElement.scrollWidth);
      assert.ok(needed <= width, `${name} needs ${needed} pixels`);
      const path = `${directory}/${name}.${width}.png`;
      if (directory) await this.page.screenshot({ path, fullPage: true });
    }
  }
}

/** Returns the status with which the API answers a session or a token. */
export function statusFor(secret: string, path: string, ...flags: string[]): Promise<string> {
  return shell(`curl -sS --cacert ${CA_FILE} -o /dev/null -w '%{http_code}' \
    -H 'Authorization: Bearer ${secret}' ${flags.join(" ")} '${ORIGIN}/v1${path}'`);
}
