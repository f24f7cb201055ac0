// The commits and the output of releases.

import assert from "node:assert/strict";
import { rm, writeFile } from "node:fs/promises";
import type { Locator } from "playwright-core";
import type { Place } from "./gallery";
import { isopod, visit } from "./harness";
import { Repository } from "./repository";
import { card, follow, page, press, scenario, see, shoot } from "./user";

const DIRECTORY = "/run/memos";
const OUTPUTS_FILE = "/var/lib/isopod/apps/memos/outputs.json";
const OUTPUTS_SECRET = ["secret", "--namespace=memos", "memos--outputs"];
const TOKEN = "correct-horse-battery";

const PLACES = {
  engine: {
    route: "applications/engine/memos",
    damageOutputs: () => writeFile(OUTPUTS_FILE, "damaged"),
    removeOutputs: () => rm(OUTPUTS_FILE),
  },
  cluster: {
    route: "applications/cluster/memos/memos",
    damageOutputs: () =>
      isopod(
        "kubectl",
        "patch",
        ...OUTPUTS_SECRET,
        "-p",
        '{"stringData": {"document": "damaged"}}',
      ),
    removeOutputs: () => isopod("kubectl", "delete", ...OUTPUTS_SECRET),
  },
};

function composeFile(script: string): string {
  const web = {
    image: "shop/web:1.4",
    command: ["sh", "-c", script],
    environment: { TOKEN: "$TOKEN" },
    stop_grace_period: "0s",
    healthcheck: { test: "test -e /tmp/ready", interval: "300ms", retries: 300 },
  };
  return JSON.stringify({ services: { web } });
}

function release(number: number): Locator {
  return page.getByRole("listitem", { name: `Release ${number}` });
}

function toggleOutput(number: number): Promise<void> {
  return release(number).locator("summary").click();
}

async function browseReleases(place: Place): Promise<void> {
  const { route, damageOutputs, removeOutputs } = PLACES[place];
  const repository = new Repository(DIRECTORY);
  const subject = "Keep <b>memos</b> \x1b[1min bold";
  const id = await repository.commit(subject, composeFile("touch /tmp/ready; sleep 99999"));
  await repository.storeVariable(place, "TOKEN", TOKEN);
  await repository.release(place);
  await repository.write(composeFile(String.raw`printf '\033[31m<img src=x> broke\n'; exit 3`));
  await assert.rejects(repository.release(place));

  await visit(page, route);
  await see(`${id}, `, card("Release"));
  await follow("Releases");
  await see(new RegExp(`^${id}$`), release(1));
  await see(/^Keep <b>memos<\/b> in bold$/, release(1));
  await see("by deploy@lab", release(1));
  await see(`${id}-dirty`, release(2));

  await toggleOutput(1);
  await see(/Release 1 +Deployed/, release(1).locator("details"));
  await toggleOutput(2);
  await see("Release 2 has failed", release(2).locator("details"));
  await see("<img src=x> broke", release(2).locator("details"));
  assert.equal(await card("Releases").locator("b, img").count(), 0);
  const html = await page.content();
  for (const text of ["\x1b", TOKEN]) assert.ok(!html.includes(text), text);
  await shoot(`${place}-output`);

  await damageOutputs();
  await toggleOutput(1);
  await release(1).locator("pre").waitFor({ state: "detached" });
  await toggleOutput(1);
  await see(/cannot be read: .*outputs/, release(1).getByRole("alert"));
  assert.equal(await release(1).getByText("not kept").count(), 0);
  await shoot(`${place}-output-error`);

  await removeOutputs();
  await press("Try again");
  await see("Its output is not kept.", release(1));
  assert.equal(await release(1).getByRole("alert").count(), 0);
}

export function releaseTests(): void {
  for (const place of ["engine", "cluster"] as const) {
    scenario(`a release on the ${place} has its commit and its output`, "", async () => {
      try {
        await browseReleases(place);
      } finally {
        await isopod(
          "down",
          "--project-name=memos",
          `--cluster=${place === "cluster"}`,
          "--volumes",
          "--accept=stop",
        );
        await rm(DIRECTORY, { recursive: true, force: true });
      }
    });
  }
}
