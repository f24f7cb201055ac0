// The overview, themes, the keyboard, markup in names, and missing services.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import http from "node:http";
import type { Page } from "playwright-core";
import { isopod, openPage, startDashboard, visit } from "./harness";
import { browser, card, dialog, eventually, follow, page, press, row, scenario, see } from "./user";

const MARKUP = "<img src=x onerror=alert(1)><b>bold</b>";

async function assertMarkupIsText(where: Page): Promise<void> {
  await see(MARKUP, where.locator("main"));
  assert.equal(await where.locator("main :is(img, b), dialog :is(img, b)").count(), 0);
}

/** Serves one container with markup in every field. A real engine refuses such a name. */
function mockEngine(socket: string): http.Server {
  const container = {
    Id: "0123456789ab",
    Names: [`/${MARKUP}`],
    Image: MARKUP,
    Command: MARKUP,
    State: "created",
    Status: MARKUP,
    Labels: { "com.docker.compose.project": MARKUP, "com.docker.compose.config-hash": "1" },
  };
  const server = http.createServer((request, response) => {
    const isList = request.url?.includes("/containers/json");
    // Like Docker's engine, it has none of isopod's own routes.
    const failure = /^\/(v1|isopod)\//.test(request.url ?? "") ? 404 : 500;
    response
      .writeHead(isList ? 200 : failure)
      .end(JSON.stringify(isList ? [container] : { message: MARKUP }));
  });
  return server.listen(socket);
}

export function interfaceTests(): void {
  scenario("the overview counts, and explains what fails", "overview", async () => {
    await see("3 healthy, 1 failing", page.locator(".tile", { hasText: "Containers" }));
    const problem = (name: string) => card("Needs attention").locator("li", { hasText: name });
    await see("Insufficient cpu", problem("deployment in default"));
    await see("SMTP_HOST is not set", problem("shop-mailer-1"));
    await eventually(() => card("Needs attention").locator("li").count(), 2);
  });

  scenario("the theme follows the system until it is chosen", "overview", async () => {
    const background = () => page.evaluate(() => getComputedStyle(document.body).backgroundColor);
    const light = await background();
    await page.emulateMedia({ colorScheme: "dark" });
    await page.locator("html[data-theme=dark]").waitFor();
    assert.notEqual(await background(), light);
    await press("Use the light theme");
    await page.reload();
    await page.locator("main").waitFor();
    assert.equal(await background(), light);
  });

  scenario("the keyboard filters, moves, asks and cancels", "containers", async () => {
    const focused = () =>
      page.evaluate(() => document.activeElement?.ariaLabel ?? document.activeElement?.textContent);
    await row("scratchpad").waitFor();
    await page.keyboard.type("/shop running");
    await eventually(() => page.locator("tbody tr").count(), 3);
    for (let step = 0; step < 20 && (await focused()) !== "shop-db-1"; step++)
      await page.keyboard.press("Tab");
    await page.keyboard.press("ArrowDown");
    await page.keyboard.press("Enter");
    await page.getByRole("heading", { name: "shop-web-1" }).waitFor();
    await eventually(() => page.locator("main:focus").count(), 1);
    for (const key of ["Tab", "Tab", "Tab", "Enter"]) await page.keyboard.press(key);
    await see("Stop container shop-web-1?", dialog());
    assert.equal(await focused(), "Cancel");
    await page.keyboard.press("Enter");
    await eventually(focused, "Stop container shop-web-1");
    assert.equal(await isopod("inspect", "-f", "{{.State.Status}}", "shop-web-1"), "running");
  });

  scenario("markup in labels, logs, explanations and keys stays text", "containers", async () => {
    const script = `printf '\\033]0;title\\007\\033(B\\033[31m%s\\033]8;;x\\033\\\\\\n' '${MARKUP}' >&2; exit 3`;
    await isopod(
      "run",
      "-d",
      "--name",
      "markup",
      "--label",
      `note=${MARKUP}`,
      "shop/db:16",
      "sh",
      "-c",
      script,
    );
    await follow("markup");
    await see(`note=${MARKUP}`, card("Labels"));
    await see(MARKUP, page.locator(".finding"));
    await assertMarkupIsText(page);
    await follow("Logs");
    await eventually(() => page.getByRole("log").textContent(), MARKUP);
    await isopod("rm", "-f", "markup");

    await isopod("kv", "put", MARKUP, MARKUP);
    await visit(page, "store");
    await follow(MARKUP);
    await see(MARKUP, card("History"));
    await assertMarkupIsText(page);
  });

  scenario("a container that is named with markup stays text", "overview", async () => {
    const engine = mockEngine("/run/mock.sock");
    const other = startDashboard("--host", "unix:///run/mock.sock");
    try {
      const visitor = await openPage(browser, await other.nextLink());
      await assertMarkupIsText(visitor);
      await visit(visitor, "containers");
      await visitor.getByRole("heading", { name: "Containers", level: 1 }).waitFor();
      await assertMarkupIsText(visitor);
      await visitor.getByRole("link", { name: MARKUP }).click();
      await visitor.getByRole("button", { name: `Start container ${MARKUP}` }).click();
      await see(`Cannot start container ${MARKUP}`, visitor.getByRole("dialog"));
      await assertMarkupIsText(visitor);
      await eventually(() => visitor.title(), `${MARKUP} · isopod`);
      await visitor.context().close();
    } finally {
      other.stop();
      engine.close();
    }
  });

  scenario("each page says what to do when its service is missing", "overview", async () => {
    await writeFile("/run/empty.kubeconfig", "{}");
    const flags = ["--host=unix:///run/none.sock", "--kubeconfig=/run/empty.kubeconfig"];
    const other = startDashboard(...flags, "--endpoints=127.0.0.1:1");
    try {
      const visitor = await openPage(browser, await other.nextLink());
      const menu = (where: Page) => where.getByRole("navigation", { name: "Pages" }).locator("a");
      await see("Nothing runs yet", visitor.locator("main"));
      assert.deepEqual(await menu(visitor).allTextContents(), [
        "Applications",
        "Deploy",
        "Overview",
        "Backups",
        "People",
        "Audit",
      ]);
      await eventually(() => menu(page).count(), 18);
      for (const [routes, advice] of [
        [["overview", "applications"], "isopod up"],
        [["containers", "images", "volumes"], "isopod ps"],
        [["routes", "nodes", "workloads", "pods", "hosts"], "sudo isopod server"],
        [["roles"], "--offers-listen"],
        [["store"], "isopod store"],
        [["plan"], "isopod dashboard --plan"],
      ] as const) {
        for (const route of routes) {
          await visit(visitor, route);
          await visitor.getByRole("heading", { name: route, level: 1 }).waitFor();
          await see(advice, visitor.locator(".command"));
        }
      }
      other.stop();
      await see("The dashboard has stopped", visitor.locator("main"));
      await visitor.context().close();
    } finally {
      other.stop();
    }
  });
}
