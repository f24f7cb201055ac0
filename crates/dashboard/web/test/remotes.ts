// The page's work with other servers: a registry, Git hosts, and backups on SFTP and S3.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { readFile } from "node:fs/promises";
import https from "node:https";
import { after } from "node:test";
import { isopod, patiently, shell, visit } from "./harness";
import { card, confirm, page, press, row, scenario, see } from "./user";

const IMAGE = "127.0.0.1:5097/shop/web:1";
const S3_SETTINGS = ["AWS_ACCESS_KEY_ID=id", "AWS_SECRET_ACCESS_KEY=secret"];

const servers: ChildProcess[] = [];

function start(command: string): void {
  servers.push(spawn("sh", ["-c", `exec ${command}`], { cwd: "/run", stdio: "ignore" }));
}

function type(label: string, text: string): Promise<void> {
  return page.getByRole("textbox", { name: label, exact: true }).fill(text);
}

async function deploy(name: string): Promise<void> {
  await type("Name", name);
  await press("Check and preview");
  await card("Review").or(page.getByRole("alert")).first().waitFor();
  assert.deepEqual(await page.getByRole("alert").allTextContents(), []);
  await press(`Deploy ${name}`);
  await card(`Deployed ${name}`).waitFor();
}

/** Creates the repository `/run/NAME`, whose service has that name in a variable. */
async function commitProject(name: string): Promise<void> {
  await shell(`git init -q /run/${name}; cd /run/${name}
    echo 'services: {web: {image: "shop/db:16", environment: [SOURCE=${name}]}}' >compose.yaml
    git add .; git -c user.name=a -c user.email=a@b commit -qm first`);
}

async function deployRepository(name: string, url: string): Promise<void> {
  await page.getByRole("combobox", { name: "Source" }).selectOption("git");
  await type("Repository", url);
  await deploy(name);
  assert.equal(await isopod("exec", `${name}-web-1`, "sh", "-c", "echo $SOURCE"), name);
}

/** Serves `/run` with Git's own CGI program, to those who have the token. */
async function serveGit(): Promise<https.Server> {
  await shell(`openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=git \
    -addext subjectAltName=IP:127.0.0.1 -keyout /run/git.key -out /run/git.crt`);
  const identity = { key: await readFile("/run/git.key"), cert: await readFile("/run/git.crt") };

  const server = https.createServer(identity, async (request, response) => {
    if (request.headers.authorization !== `Basic ${btoa("me:token")}`) {
      return response.writeHead(401, { "WWW-Authenticate": "Basic" }).end();
    }
    const [path, query] = (request.url ?? "").split("?");
    const env = {
      GIT_PROJECT_ROOT: "/run",
      GIT_HTTP_EXPORT_ALL: "1",
      GIT_PROTOCOL: `${request.headers["git-protocol"] ?? ""}`,
      PATH_INFO: path,
      QUERY_STRING: query,
      REQUEST_METHOD: request.method,
      CONTENT_TYPE: request.headers["content-type"],
    };
    const backend = spawn("git", ["http-backend"], { env });
    request.pipe(backend.stdin);
    let output = "";
    for await (const piece of backend.stdout) output += piece.toString("latin1");

    const headerEnd = output.indexOf("\r\n\r\n");
    response.setHeader("Content-Type", output.match(/Content-Type: (.*)/)?.[1] ?? "text/plain");
    return response.end(output.slice(headerEnd + 4), "latin1");
  });
  return server.listen(8444, "127.0.0.1");
}

/** Takes a backup into a new repository, changes a volume, and restores it. */
async function restoreFrom(name: string, repository: string, ...flags: string[]): Promise<void> {
  const file = `/var/lib/isopod/volumes/${name}/_data/row`;
  await isopod("volume", "create", name);
  await shell(`echo saved >${file}`);
  const settings = [`--recovery-file=/run/${name}.key`, "--exclude=image/*", ...flags];
  await isopod("site", "backups", "set", repository, ...settings);
  await page.reload();
  await confirm("Back up this machine");
  await see("Complete");

  await shell(`echo changed >${file}`);
  await page.locator("tbody a").first().click();
  await page.getByRole("combobox", { name: "Name" }).fill(name);
  await press("Show the plan");
  await see(new RegExp(`REPLACE.*${name}`), card("Plan"));
  await confirm(`Restore volume ${name}`);
  assert.equal(await readFile(file, "utf8"), "saved\n");
}

export function remoteTests(): void {
  if (!process.env.DASHBOARD_REMOTES) return;
  after(() => servers.map((server) => server.kill("SIGKILL")));

  scenario("a remote image is pulled, and its update is found", "deploy", async () => {
    const publish = (image: string) =>
      patiently(`isopod tag ${image} ${IMAGE}; isopod push ${IMAGE}; isopod rmi ${IMAGE}`);
    start("isopod registry --listen 127.0.0.1:5097");
    await publish("shop/web:1.4");

    await type("Definition", `services: {web: {image: "${IMAGE}"}}`);
    await deploy("pulled");
    assert.equal(await isopod("exec", "pulled-web-1", "cat", "/name"), "shop/web:1.4");
    await visit(page, "images");
    await press("Check for updates in the registries");
    await see("Up to date", row(IMAGE));

    await publish("shop/db:16");
    await isopod("tag", "shop/web:1.4", IMAGE);
    await page.reload();
    await press("Check for updates in the registries");
    await see("Newer version", row(IMAGE));
  });

  scenario("a remote repository is fetched over SSH", "deploy", async () => {
    await commitProject("over-ssh");
    await deployRepository("over-ssh", "root@lab:/run/over-ssh");
  });

  scenario("a remote repository is fetched over HTTPS, once trusted", "deploy", async () => {
    const url = "https://me:token@127.0.0.1:8444/over-https";
    await commitProject("over-https");
    const server = await serveGit();
    try {
      await assert.rejects(deployRepository("over-https", url), /certificate/);
      await shell("git config --system http.sslCAInfo /run/git.crt");
      await deployRepository("over-https", url);
    } finally {
      server.close();
    }
  });

  scenario("a volume is restored from a remote repository on SFTP", "backups", () =>
    restoreFrom("sftp", "sftp:root@lab:/var/lib/sftp"),
  );

  scenario("a volume is restored from a remote repository on S3", "backups", async () => {
    await shell(`mkdir /var/lib/s3; echo '{"identities": [{"name": "test", "actions": ["Admin"],
      "credentials": [{"accessKey": "id", "secretKey": "secret"}]}]}' >/run/s3.json`);
    start(`weed server -master.telemetry=false -dir /var/lib/s3 -ip 127.0.0.1 -ip.bind 127.0.0.1 \
      -master.volumeSizeLimitMB 64 -volume.port 9340 -s3 -s3.config s3.json`);
    await patiently(`curl -fsS -X PUT --aws-sigv4 aws:amz:us-east-1:s3 -u id:secret \
      -H x-amz-content-sha256:UNSIGNED-PAYLOAD http://127.0.0.1:8333/backups`);
    const flags = S3_SETTINGS.flatMap((setting) => ["-e", setting]);
    await restoreFrom("s3", "s3:http://127.0.0.1:8333/backups/lab", ...flags);
  });
}
