// Usage: screenshots [DIRECTORY [ROUTE...]]
//
// Without arguments, takes the README's screenshot, in half an hour. With a directory, saves each
// route there in both themes and on a narrow screen.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { setTimeout } from "node:timers/promises";
import type { Page } from "playwright-core";
import { openEngineProxy, requestGallery } from "./gallery";
import { isopod, launchBrowser, openPage, PLAN_FILE, startDashboard, visit } from "./harness";
import { Repository } from "./repository";

const README_SCREENSHOT = "../../../docs/dashboard.png";
const ROUTES = [
  "applications",
  "applications/engine/shop",
  "applications/engine/gallery",
  "applications/engine/gallery/releases",
  "applications/engine/gallery/timeline",
  "applications/engine/gallery/variables",
  "overview",
  "deploy",
  "routes",
  "containers",
  "containers/shop-web-1",
  "containers/shop-web-1/logs",
  "containers/shop-web-1/terminal",
  "containers/shop-mailer-1",
  "images",
  "volumes",
  "volumes/engine/shop_data",
  "edit/Service/default/catalog",
  "backups",
  "certificates",
  "nodes",
  "nodes/lab",
  "workloads",
  "workloads/Deployment/default/search",
  "workloads/Deployment/default/storefront/history",
  "pods",
  "pods/default/catalog-0",
  "roles",
  "store",
  "store/%2Fshop%2Flimits",
  "hosts",
  "plan",
];

async function show(page: Page, route: string): Promise<void> {
  await visit(page, route);
  // Some parts begin to load only when others have.
  for (let round = 0; round < 2; round++) {
    await page.waitForTimeout(600);
    await page.waitForFunction(
      () => !/(Loading|cause|hop|measurement)…/.test(document.body.textContent),
    );
  }
  // A chart needs several measurements before it shows a line.
  if (await page.locator(".chart").count()) await page.waitForTimeout(12_000);
}

/** Visits the gallery about three times a second. A share of the visitors get an error. */
async function visitGallery(seconds: number, failingShare: number): Promise<void> {
  for (const end = Date.now() + seconds * 1000; Date.now() < end; ) {
    await requestGallery("engine", Math.random() < failingShare ? "/cgi-bin/upload" : "/");
    await setTimeout(Math.random() * 600);
  }
}

/** Releases three commits of the gallery, of which the second fails, with visits after each. */
async function releaseHistory(visitS: number): Promise<void> {
  const repository = new Repository("/run/gallery");
  const fixture = await readFile("test/fixture/gallery/compose.yaml", "utf8");
  const release = async (subject: string, version: string, file = fixture) => {
    await isopod("commit", `--change=ENV VERSION=${version}`, "scratchpad", `gallery:${version}`);
    await repository.commit(subject, file.replace(/\$\{IMAGE.*\}/, `gallery:${version}`));
    await repository.release("engine");
  };
  const broken = fixture.replace("exec httpd", "echo 'SMTP_HOST is not set'; exit 1 #");
  await release("Show photos by date", "1.4");
  await visitGallery(visitS, 0);
  await assert.rejects(release("Share albums by mail", "1.5", broken));
  await visitGallery(visitS, 0.3);
  await release("Start without a mail server", "1.5.1");
  await visitGallery(visitS, 0);
}

async function shootRoute(page: Page, route: string, directory: string): Promise<void> {
  const stem = `${directory}/${route.replace(/\W/g, "-")}`;
  await show(page, route);
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
    await page.waitForTimeout(300);
    await page.screenshot({ path: `${stem}.${colorScheme}.png` });
  }

  await page.setViewportSize({ width: 390, height: 800 });
  await page.screenshot({ path: `${stem}.narrow.png` });
  await page.setViewportSize({ width: 1280, height: 720 });
}

async function shootReadme(page: Page): Promise<void> {
  await page.setViewportSize({ width: 1200, height: 770 });
  await show(page, "applications/engine/gallery/timeline");
  await page.getByLabel("Period").selectOption("1");
  await page.waitForTimeout(2000);
  await page.mouse.move(0, 0);
  await page.screenshot({ path: README_SCREENSHOT });
}

const [directory, ...chosenRoutes] = process.argv.slice(2);
await openEngineProxy();
// The timeline has one point for each minute.
await releaseHistory(directory ? 10 : 600);

const browser = await launchBrowser();
const dashboard = startDashboard("--plan", PLAN_FILE);
try {
  const page = await openPage(browser, await dashboard.nextLink());
  if (directory) {
    const routes = chosenRoutes.length > 0 ? chosenRoutes : ROUTES;
    for (const route of routes) await shootRoute(page, route, directory);
  } else {
    await shootReadme(page);
  }
} finally {
  dashboard.stop();
  await browser.close();
}
