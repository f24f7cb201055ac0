// Deploying, breaking, repairing and restoring applications without a terminal.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { configureBackups, isopod, shell, visit } from "./harness";
import {
  card,
  confirm,
  dialog,
  eventually,
  follow,
  page,
  press,
  row,
  scenario,
  see,
  shoot,
} from "./user";

const NOTES = `services:
  db:
    image: shop/db:16
    stop_grace_period: 0s
    volumes: ["data:/data"]
    command: sh -c 'mkdir -p /data/tables; echo row >>/data/tables/a; sleep 1; exec httpd -f -p 5432'
    healthcheck: { test: "nc 127.0.0.1 5432 </dev/null", interval: 300ms, retries: 300 }
  app:
    image: shop/web:1.4
    stop_grace_period: 0s
    depends_on: { db: { condition: service_healthy } }
    environment: { DB_HOST: db }
    command: sh -c 'nc $$DB_HOST 5432 </dev/null && exec sleep 99999'
volumes: { data: {} }
`;

const WIKI = `apiVersion: v1
kind: Namespace
metadata: { name: docs }
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: wiki, namespace: docs }
spec:
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Delete }
  selector: { matchLabels: { app: wiki } }
  template:
    metadata: { labels: { app: wiki } }
    spec:
      terminationGracePeriodSeconds: 0
      containers:
        - name: wiki
          image: shop/web:1.4
          command: [sh, -c, "echo hi >/pages/home; exec httpd -f -p 8080"]
          volumeMounts: [{ name: pages, mountPath: /pages }]
  volumeClaimTemplates:
    - metadata: { name: pages }
      spec: { accessModes: [ReadWriteOnce], resources: { requests: { storage: 16Mi } } }
---
apiVersion: v1
kind: Service
metadata: { name: wiki, namespace: docs }
spec: { selector: { app: wiki }, ports: [{ port: 80, targetPort: 3000 }] }
`;

function type(label: string, text: string): Promise<void> {
  return page.getByRole("textbox", { name: label, exact: true }).fill(text);
}

async function deploy(name: string): Promise<void> {
  await press(`Deploy ${name}`);
  await card(`Deployed ${name}`).or(page.getByRole("alert")).waitFor();
  assert.deepEqual(await page.getByRole("alert").allTextContents(), []);
}

async function downloaded(name: string): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), press(`Download ${name}`)]);
  return readFile(await download.path(), "utf8");
}

const AGENT = `services:
  agent:
    image: shop/web:1.4
    stop_signal: SIGKILL
    command: sleep 99999
    environment: ["KEY=$SERVICE_PASSWORD_KEY", "LICENCE=\${LICENCE:?}", "MODE=\${MODE:-quiet}"]
    volumes: ["/run/catalog:/catalog:ro"]
`;

export function deployTests(): void {
  scenario("a template shows its access to the host before it runs", "deploy", async () => {
    await mkdir("/run/catalog");
    await writeFile("/run/catalog/agent.yaml", AGENT);
    await type("Name", "watch");
    await page.getByRole("combobox", { name: "Source" }).selectOption("template");
    await type("Catalogue", "/run/catalog");
    await type("Template", "agnet");
    await press("Load the template");
    await see("did you mean agent?", page.getByRole("alert"));

    await type("Template", "agent");
    await press("Load the template");
    await type("LICENCE", "mine");
    await press("Check and preview");
    await see("agent: reads /run/catalog", card("Review").getByRole("alert"));
    await shoot("template");
    assert.equal(await isopod("ps", "--all", "--quiet", "--filter", "name=watch"), "");
    await deploy("watch");

    const shown = await page.locator("details pre").textContent();
    const values = await isopod("exec", "watch-agent-1", "sh", "-c", "echo $KEY $LICENCE $MODE");
    assert.equal(`SERVICE_PASSWORD_KEY=${values}`, `${shown} mine quiet`);
    await press("Load the template");
    await see("watch exists already", page.getByRole("alert"));
    await isopod("down", "-p", "watch", "--accept=stop");
  });

  scenario("the revisions of isopod 0.3 join the history of releases", "deploy", async () => {
    // That version checked a commit out into the application's folder, and ran `up` there.
    const folder = "/var/lib/isopod/applications/old";
    const revisions = [];
    for (const number of [1, 2]) {
      const text = `services: {web: {image: "shop/db:16", stop_signal: SIGKILL, labels: {n: "${number}"}}}\n`;
      await mkdir(`${folder}/files`, { recursive: true });
      await writeFile(`${folder}/files/compose.yaml`, text);
      const commit = await shell(`export GIT_DIR=${folder}/repository.git; git init -q --bare
        export GIT_WORK_TREE=${folder}/files; cd $GIT_WORK_TREE; git add .
        git -c user.name=a -c user.email=a@b commit -qm 'Step ${number}'; git rev-parse HEAD`);
      const git = { url: "/run/old", reference: "", path: "", commit };
      const draft = { name: "old", format: "compose", text, git };
      revisions.push({ number, time: new Date().toISOString(), hasSucceeded: true, draft });
      await isopod("up", "--detach", "-p", "old", "-f", `${folder}/files/compose.yaml`);
    }
    await writeFile(`${folder}/application.json`, JSON.stringify({ version: 1, revisions }));

    await visit(page, "applications/engine/old/releases");
    await see("Step 2", page.getByRole("listitem", { name: "Release 2" }));
    assert.match(await isopod("releases", "-p", "old"), /Step 1/);

    await page.getByRole("listitem", { name: "Release 1" }).getByText("Revision 1").click();
    await press("Check and preview");
    await see('n: "1"', card("Review").locator("ins"));
    assert.equal(await page.getByText(/revisions/i).count(), 0);
    await isopod("down", "-p", "old", "--accept=stop");
  });

  if (!process.env.DASHBOARD_LONG) return;
  scenario("a compose file is deployed, and kept from a crash", "deploy", async () => {
    await type("Name", "notes");
    await type("Definition", NOTES.replace("environment", "enviroment"));
    await press("Check and preview");
    await see("enviroment", page.getByRole("alert"));
    await type("Definition", NOTES);
    await press("Check and preview");
    await see("notes-db-1", card("Review"));
    assert.equal(await isopod("ps", "--all", "--quiet", "--filter", "name=notes"), "");
    await deploy("notes");

    await follow("notes");
    await card("Definition").waitFor();
    await type("Definition", NOTES.replace("DB_HOST: db", "DB_HOST: bd"));
    await press("Check and preview");
    await see("DB_HOST: bd", card("Review").locator("ins"));
    assert.equal(await card("Review").locator("del, ins").count(), 2);
    await shoot("deploy");
    await press("Deploy notes");
    await see("bad address", page.getByRole("alert"));
    assert.match(await isopod("exec", "notes-app-1", "env"), /DB_HOST=db/);

    // The editor opens with the release that runs, and not with the one that has failed.
    await page.reload();
    assert.equal(await page.getByRole("textbox", { name: "Definition" }).inputValue(), NOTES);
    await visit(page, "containers");
    await see("Running", row("notes-app-1"));
    await shoot("containers");

    await visit(page, "deploy");
    await type("Name", "notes");
    await type("Definition", NOTES);
    await press("Check and preview");
    await see("notes exists already", page.getByRole("alert"));
  });

  scenario(
    "a deployment is followed after a reload, and undone with its data",
    "deploy",
    async () => {
      const diary = (step: string, volume = "pages") => `services:
  web:
    image: shop/web:1.4
    stop_signal: SIGKILL
    volumes: ["${volume}:/pages", "/run/gate:/gate:ro"]
    command: sh -c 'echo ${step} >>/pages/steps; exec sleep 99999'
    healthcheck: { test: "test ! -e /gate/hold", interval: 300ms, retries: 1000 }
volumes: { ${volume}: {} }
`;
      const steps = () => isopod("exec", "diary-web-1", "cat", "/pages/steps");
      await mkdir("/run/gate");
      await type("Name", "diary");
      await type("Definition", diary("first"));
      await press("Check and preview");
      await deploy("diary");

      await follow("diary");
      await card("Definition").waitFor();
      await type("Definition", diary("first", "renamed"));
      await press("Check and preview");
      await see("diary_pages", card("Review").getByRole("alert"));

      await writeFile("/run/gate/hold", "");
      await type("Definition", diary("second"));
      await press("Check and preview");
      await press("Deploy diary");
      await card("Under way").waitFor();
      await page.reload();
      await see("diary-web-1", card("Under way"));
      await shoot("under-way");
      await rm("/run/gate/hold");
      await card("Under way").waitFor({ state: "detached" });
      assert.equal(await steps(), "first\nsecond");

      await visit(page, "applications/engine/diary/checkpoints");
      await confirm(/^Fork diary as of/);
      const fork = await isopod("ps", "--quiet", "--filter", "name=diary--fork--");
      assert.equal(await isopod("exec", fork, "cat", "/pages/steps"), "first\nfirst");
      await press(/^Return to checkpoint/);
      await see(/REPLACE +diary_pages/, card("Plan"));
      await shoot("checkpoints");
      await confirm(/^Return diary to/);
      assert.equal(await steps(), "first\nfirst");

      await confirm("Stop application diary");
      await see("Stopped", page.locator(".page-header"));
      await follow("Overview");
      await see("Stopped", card("Services"));
      await isopod(
        "down",
        "-p",
        "diary",
        "--volumes",
        "--accept=stop",
        "--accept=delete:diary_pages",
      );
      await visit(page, "deploy");
      await row("notes").waitFor();
      await row("diary").waitFor({ state: "detached" });
    },
  );

  scenario("nothing is deployed under the name of a cluster's application", "deploy", async () => {
    const project = (service: string) => `services: {${service}: {image: "shop/db:16"}}\n`;
    await mkdir("/run/taken");
    await writeFile("/run/taken/compose.yaml", project("kept"));
    await isopod("up", "--cluster", "/run/taken");

    await type("Name", "taken");
    await type("Definition", project("other"));
    await press("Check and preview");
    await see("taken runs on the cluster", page.getByRole("alert"));
    await isopod("down", "--cluster", "--project-name", "taken", "--accept=stop");
  });

  scenario("a deployed volume is browsed, backed up and restored", "backups", async () => {
    await configureBackups();
    await page.reload();
    await confirm("Back up this machine");
    await see("Complete");
    await shoot("backups");

    // Each start of the database adds a row.
    await visit(page, "containers");
    await confirm("Stop project notes");
    await press("Start project notes");
    await see("Started project notes.", page.locator(".toasts"));
    // The application ends unless it starts after the database is healthy.
    await eventually(
      async () => /sleep 99999/.test((await isopod("top", "notes-app-1")).replace(/sh -c.*/, "")),
      true,
    );
    await confirm("Stop project notes");
    await visit(page, "volumes");
    await follow("notes_data");
    await follow("tables/");
    assert.equal(await downloaded("a"), "row\nrow\n");
    await shoot("files");

    await visit(page, "backups");
    await page.locator("tbody a").first().click();
    await page.locator("datalist option[value=notes_data]").waitFor({ state: "attached" });
    await page.getByRole("combobox", { name: "Name" }).fill("notes_data");
    await press("Show the plan");
    await see(/REPLACE.*notes_data/, card("Plan"));
    await shoot("restore");
    await confirm("Restore volume notes_data");
    await visit(page, "volumes/engine/notes_data/tables");
    assert.equal(await downloaded("a"), "row\n");
  });

  scenario("manifests are deployed, and a Service is repaired", "deploy", async () => {
    await type("Name", "wiki");
    await page.getByRole("combobox", { name: "Kind" }).selectOption("manifests");
    await type("Definition", WIKI);
    await press("Check and preview");
    await deploy("wiki");

    await visit(page, "edit/Service/docs/wiki");
    await see("listens on 8080", card("Diagnosis"));
    const yaml = await page.getByRole("textbox", { name: "YAML" }).inputValue();
    await type("YAML", yaml.replace("targetPort: 3000", "targetPort: 99999"));
    await press("Check and preview");
    await see("99999", page.getByRole("alert"));
    await type("YAML", yaml.replace("targetPort: 3000", "targetPort: 8080"));
    await press("Check and preview");
    await see("targetPort: 8080", card("Review").locator("ins"));
    await shoot("edit");
    await press("Save");
    await see("finds no problem", card("Diagnosis"));

    await visit(page, "volumes");
    await see("Bound", row("pages-wiki-0"));
    await shoot("volumes");
    await follow("pages-wiki-0");
    assert.equal(await downloaded("home"), "hi\n");

    await visit(page, "workloads/StatefulSet/docs/wiki");
    await press("Delete statefulset docs/wiki");
    await see("The claims pages-wiki-* are deleted too", dialog());
    await press("Delete");
    await see("This StatefulSet does not exist");
  });

  if (!existsSync("/usr/bin/git")) return;
  scenario("a repository is deployed at the commit that was reviewed", "deploy", async () => {
    const commit = async (version: string) => {
      const service = `{image: "shop/db:16", network_mode: none, volumes: ["./pages:/pages:ro"]}`;
      await writeFile("/run/site/pages/version", version);
      await writeFile("/run/site/compose.yaml", `services: {web: ${service}}\n`);
      const script = "git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm x";
      execFileSync("sh", ["-ec", script], { cwd: "/run/site" });
    };
    const version = () => isopod("exec", "site-web-1", "cat", "/pages/version");
    await mkdir("/run/site/pages", { recursive: true });
    await commit("1");
    await type("Name", "site");
    await page.getByRole("combobox", { name: "Source" }).selectOption("git");
    await type("Repository", "/run/site");
    await press("Check and preview");
    await card("Review").waitFor();
    await commit("2");
    await shoot("git");
    await deploy("site");
    assert.equal(await version(), "1");

    await press("Check and preview");
    await deploy("site");
    await eventually(version, "2");

    // There is one history, with the commits, and a rollback takes the mounted files back too.
    await visit(page, "applications/engine/site/releases");
    await see(/^[0-9a-f]{7}$/, card("Releases"));
    await confirm("Roll back site to release 1");
    assert.equal(await version(), "1");

    // A restore leaves nothing behind that keeps a newer commit from being deployed.
    await configureBackups();
    await follow("Backups");
    await confirm("Back up application site");
    await press(/^Restore from backup/);
    await confirm("Restore project site");
    await commit("3");
    await visit(page, "deploy/site");
    await press("Check and preview");
    await deploy("site");
    await eventually(version, "3");
  });
}
