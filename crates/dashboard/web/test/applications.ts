// The list of applications, and an application's page on the engine and on the cluster.

import assert from "node:assert/strict";
import { rm } from "node:fs/promises";
import {
  onGallery,
  openEngineProxy,
  type Place,
  pushGallery,
  releaseGallery,
  requestGallery,
} from "./gallery";
import { configureBackups, isopod, shell, visit } from "./harness";
import {
  card,
  confirm,
  dialog,
  eventually,
  exerciseTerminal,
  follow,
  page,
  press,
  row,
  scenario,
  see,
  seeAfterRefresh,
  shoot,
} from "./user";

const ROUTES = {
  engine: "applications/engine/gallery",
  cluster: "applications/cluster/gallery/gallery",
};

/** The site's API, the page's files, the frame's own requests, and the rights of the kubeconfig. */
const OWN_ROUTES =
  /^\/(api\/site[\w-]*\/\w+\/v1\/.*|[\w.]*|api\/(session|command|engine-stream\/events|.*rulesreviews))$/;

async function overview(place: Place): Promise<void> {
  assert.equal(await requestGallery(place, "/"), "200 shop/db:16");
  assert.equal(await requestGallery(place, "/cgi-bin/upload"), "500");
  await seeAfterRefresh(place === "engine" ? "Engine" : "Cluster", row("gallery"));
  await see("gallery.localhost", row("gallery"));
  await see("Healthy", row("gallery"));
  await shoot(`${place}-list`);

  await follow("gallery");
  await see("Serving", card("Domains"));
  await see(/\d+ days left/, card("Domains"));
  await see(/^1$/, card("Errors"));
  await see("/cgi-bin/upload", card("Last failed requests"));
  await see("1 of 1", card("Services"));
  await see("photos", card("Volumes"));
  if (place === "engine") await see(/^[\d.]+ \w*B$/, card("Volumes"));
  await shoot(`${place}-overview`);

  await follow("Logs");
  await see("<b>serving</b> shop/db:16", page.getByRole("log"));
  await shoot(`${place}-logs`);
  await exerciseTerminal();
}

async function rollback(place: Place): Promise<void> {
  const release = (number: number) => page.getByRole("listitem", { name: `Release ${number}` });
  await follow("Releases");
  await see("Current", release(2));
  await see("shop/web:1.4", release(2).locator("del"));
  await see("shop/db:16", release(2).locator("ins"));

  await press("Roll back gallery to release 1");
  await see(/Replaced: web\.\s+Files .* outside volumes are lost/, dialog());
  await shoot(`${place}-question`);
  await press("Cancel");
  await confirm("Roll back gallery to release 1");
  assert.equal(await requestGallery(place, "/"), "200 shop/web:1.4");
  await see("rollback to 1", release(3));
  await see("Current", release(3));
  await shoot(`${place}-releases`);
}

async function variables(place: Place): Promise<void> {
  const stored = async () => JSON.parse(await isopod("env", "ls", "-p", "gallery", "-o", "json"));
  await follow("Variables");
  await page.getByRole("textbox", { name: "Name" }).fill("API_KEY");
  await page.getByRole("textbox", { name: "Value" }).fill("hunter2");
  await confirm("Set variable");
  await see("changes no service", page.locator(".toasts"));
  await row("API_KEY").waitFor();
  assert.equal((await stored())[0].name, "API_KEY");
  assert.equal(await page.getByRole("textbox", { name: "Value" }).inputValue(), "");
  assert.doesNotMatch(await page.content(), /hunter2/);
  await shoot(`${place}-variables`);

  await confirm("Unset variable API_KEY");
  assert.deepEqual(await stored(), []);
}

async function past(): Promise<void> {
  // The container that has printed this is gone.
  await follow("Logs");
  await page.getByRole("textbox", { name: "Text in the logs" }).fill("SERVING</b> shop/db");
  await press("Search");
  await see("web, release 2  <b>serving</b> shop/db:16", card("Search"));
  await shoot("engine-search");

  await follow("Timeline");
  await card("Events")
    .getByRole("listitem")
    .filter({ hasText: "release" })
    .getByRole("button")
    .first()
    .click();
  await see("<b>serving</b>", card("The chosen time"));
  await shoot("engine-timeline");
}

async function scale(): Promise<void> {
  await follow("Overview");
  await confirm("Scale service web", 2);
  await see("2 of 2", card("Services"));
  await confirm("Scale service web", 1);
}

async function releasedVariable(): Promise<void> {
  await pushGallery();
  await page.reload();
  await follow("Variables");
  assert.ok(await page.getByRole("checkbox", { name: "Release each change" }).isChecked());
  await page.getByRole("textbox", { name: "Name" }).fill("IMAGE");
  await page.getByRole("textbox", { name: "Value" }).fill("shop/db:16");
  await confirm("Set variable");
  assert.equal(await requestGallery("engine", "/"), "200 shop/db:16");
  await confirm("Unset variable IMAGE");
  assert.equal(await requestGallery("engine", "/"), "200 shop/web:1.4");
}

async function jobs(place: Place): Promise<void> {
  await releaseGallery(place, "shop/web:1.4", "--profile=jobs");
  await follow("Jobs");
  await see("0 0 29 2 *", row("thumbnails"));
  await confirm("Run job thumbnails");
  await see("Failed", card("Runs"));
  await see("manual", card("Runs"));
  await seeAfterRefresh("Degraded", page.locator(".page-header"));
  await shoot(`${place}-jobs`);
}

async function restore(place: Place): Promise<void> {
  const inWeb = (script: string) =>
    onGallery(place, "compose exec", "-T", "web", "sh", "-c", script);
  await configureBackups();
  await inWeb("echo saved >/photos/cat");
  await follow("Backups");
  await confirm("Back up application gallery");
  await inWeb("echo later >/photos/cat");
  await shell("echo backup | isopod env set -p gallery --no-release SINCE");

  await confirm("Stop application gallery");
  await see("Stopped", page.locator(".page-header"));
  await press(/^Restore from backup/);
  await see(/REPLACE.*photos/, card("Plan"));
  if (place === "engine") await see(/REPLACE.*variables.*SINCE/, card("Plan"));
  await shoot(`${place}-backups`);
  await confirm("Restore project gallery");

  await onGallery(place, "compose start");
  await eventually(() => inWeb("cat /photos/cat").catch(String), "saved");
}

async function exercise(place: Place, ...steps: ((place: Place) => Promise<void>)[]) {
  if (place === "engine") await openEngineProxy();
  const routes = new Set<string>();
  const note = (sent: { url(): string }) => {
    if (/#\/applications\/./.test(page.url())) routes.add(new URL(sent.url()).pathname);
  };
  page.on("request", note).on("websocket", note);
  try {
    await releaseGallery(place, "shop/web:1.4");
    await releaseGallery(place, "shop/db:16");
    for (const step of steps) await step(place);
    // After a reload, the local page's navigation asks which parts run.
    for (const probe of ["engine/_ping", "cluster/version"]) routes.delete(`/api/${probe}`);
    // Its list of releases also shows the revisions that the page Deploy has stored.
    routes.delete("/api/applications");
    assert.deepEqual(
      [...routes].filter((route) => !OWN_ROUTES.test(route)),
      [],
    );
  } finally {
    page.off("request", note).off("websocket", note);
    // After a push it is a server's application.
    const volume = place === "engine" ? "gallery_photos" : "photos";
    const consents = ["--accept=stop", `--accept=delete:${volume}`];
    await onGallery(place, "down", "--volumes", "--remove-orphans", ...consents);
    await rm("/run/share", { recursive: true, force: true });
  }
}

export function applicationTests(): void {
  scenario("the first page lists applications, and one says what fails", "", async () => {
    await see("Degraded", row("shop"));
    await follow("shop");
    await see("SMTP_HOST is not set", card("Needs attention"));
    await shoot("degraded");
  });

  scenario("an application on the engine is watched and rolled back", "", () =>
    exercise("engine", overview, rollback, past, variables, scale),
  );

  if (!process.env.DASHBOARD_LONG) return;
  scenario("an application in a slow crash loop is operated as a failing one", "", async () => {
    const web = `{image: "shop/db:16", restart: always, command: "sh -c 'test -e /stay && exec sleep 50; test -e /2 && touch /stay; test -e /1 && touch /2; touch /1; sleep 12; exit 1'"}`;
    await shell(`mkdir /run/loop; cd /run/loop; cat >compose.yaml <<'END'
services: {web: ${web}}
END
isopod up --detach`);
    await eventually(
      () => isopod("inspect", "-f", "{{.RestartCount}} {{.State.Status}}", "loop-web-1"),
      "3 running",
    );
    await visit(page, "applications/engine/loop");
    await seeAfterRefresh("Failing", page.locator(".page-header"));
    await isopod("down", "-p", "loop", "--timeout=0");
  });

  const open = (place: Place) => visit(page, ROUTES[place]);
  scenario("an application on the engine is operated from its page", "", () =>
    exercise("engine", open, restore, jobs, releasedVariable),
  );

  scenario("an application on the cluster is operated from its page", "", () =>
    exercise("cluster", overview, rollback, variables, scale, restore, jobs),
  );
}
