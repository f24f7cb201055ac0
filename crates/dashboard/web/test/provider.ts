// Signing in through a real OpenID Connect provider: the Gitea in ISOPOD_GITEA.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import type { Browser } from "playwright-core";
import { patiently, shell } from "./harness";
import { DIRECTORY, invitationFrom, ORIGIN, on, statusFor, Visitor } from "./site";

const ISSUER = "https://192.0.2.254:3000";
const GITEA = `"$ISOPOD_GITEA" --work-path ${DIRECTORY}/gitea --config ${DIRECTORY}/gitea.ini`;

const SETTINGS = `I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
PROTOCOL = https
ROOT_URL = ${ISSUER}/
CERT_FILE = ${DIRECTORY}/gitea.crt
KEY_FILE = ${DIRECTORY}/gitea.key
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[cron.update_checker]
ENABLED = false
`;

/** Starts Gitea with the accounts `olga` and `stranger`, and makes it the site's provider. */
async function startProvider(): Promise<void> {
  await writeFile(`${DIRECTORY}/gitea.ini`, SETTINGS);
  await shell(`cd ${DIRECTORY}; mkdir gitea; ${GITEA} migrate
    for name in olga stranger; do
      ${GITEA} admin user create --username $name --password password --email $name@team.test \
        --must-change-password=false
    done
    ${GITEA} web >gitea.log 2>&1 &`);

  const application = { name: "isopod", confidential_client: true, redirect_uris: [`${ORIGIN}/`] };
  const { client_id, client_secret } = JSON.parse(
    await patiently(`curl -fsS --cacert ${DIRECTORY}/gitea.crt --user olga:password \
      --json '${JSON.stringify(application)}' ${ISSUER}/api/v1/user/applications/oauth2`),
  );
  const command = `isopod site provider set --issuer ${ISSUER} --client-id ${client_id}`;
  await on("a", `sh -c 'echo ${client_secret} | ${command}'`);
}

/** Leaves for Gitea, and signs in there for the first time. */
async function visitProvider(visitor: Visitor, account: string): Promise<void> {
  await visitor.button(/^Continue with/).click();
  await visitor.page.locator("#user_name").fill(account);
  await visitor.page.locator("#password").fill("password");
  await visitor.page.keyboard.press("Enter");
  await visitor.page.locator("#authorize-app").click();
}

export function providerTests(
  scenario: (name: string, body: () => Promise<void>) => void,
  browser: () => Browser,
): void {
  scenario("an invitation links a provider's account, which then signs in", async () => {
    await startProvider();
    const olga = await Visitor.create(browser());
    await olga.page.goto(await invitationFrom("people add olga --role shop=viewer"));
    await visitProvider(olga, "olga");
    assert.equal(await olga.seeName(), "olga");
    assert.equal(await statusFor(await olga.session(), "/apps/blog"), "403");

    await olga.visit("account");
    await olga.button("Sign out here").click();
    const answer = olga.page.waitForRequest(/\/\?code=/);
    await olga.button(/^Continue with/).click();
    await olga.heading("Account");
    assert.equal(olga.page.url(), `${ORIGIN}/#/account`);

    // The provider's answer works once.
    await olga.button("Sign out here").click();
    await olga.heading("Sign in");
    await olga.page.goto((await answer).url());
    await assert.rejects(olga.seeName(), /begun no sign-in/);

    await on("a", "isopod site people rm olga");
    await olga.button(/^Continue with/).click();
    await olga.see(/invit/, "[role=alert]");
    assert.equal(await olga.session(), "");
  });

  scenario("a provider's account without an invitation is refused", async () => {
    const stranger = await Visitor.create(browser());
    await stranger.visit("");
    await visitProvider(stranger, "stranger");
    await stranger.see(/invit/, "[role=alert]");
    await stranger.shoot("provider");
    assert.equal(await stranger.session(), "");
  });
}
