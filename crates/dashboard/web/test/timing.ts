// Prints, as a JSON list, the median milliseconds until each route of the arguments shows its data.
// `scripts/bench apps` runs it.

import type { Page } from "playwright-core";
import { launchBrowser, openPage, startDashboard, visit } from "./harness";

const RUNS = 3;

/** Times a route from a page that has just been loaded, and so has none of its data. */
async function timeRoute(page: Page, route: string): Promise<number> {
  await visit(page, "nowhere");
  await page.reload();
  await page.getByText("There is no such page").waitFor();

  const timeMs = await page.evaluate(async (hash) => {
    const began = performance.now();
    location.assign(hash);
    while (!document.querySelector("main h1") || document.querySelector("main .loading")) {
      await new Promise(requestAnimationFrame);
    }
    return performance.now() - began;
  }, `#/${route}`);

  const failures = await page.locator("main .cause").allTextContents();
  if (failures.length > 0) throw new Error(`${route} shows: ${failures}`);
  return timeMs;
}

const dashboard = startDashboard();
const browser = await launchBrowser();
try {
  const page = await openPage(browser, await dashboard.nextLink());
  const medians: (number | undefined)[] = [];
  for (const route of process.argv.slice(2)) {
    const times: number[] = [];
    while (times.length < RUNS) times.push(await timeRoute(page, route));
    medians.push(times.sort((one, other) => one - other)[RUNS >> 1]);
  }
  console.log(JSON.stringify(medians));
} finally {
  await browser.close();
  dashboard.stop();
}
