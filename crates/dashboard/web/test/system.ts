// The pages of the store, roles, hosts and the plan.

import assert from "node:assert/strict";
import { isopod } from "./harness";
import { card, confirm, dialog, eventually, page, press, row, scenario, see } from "./user";

export function systemTests(): void {
  scenario("the store lists members and keys", "store", async () => {
    await see("leader", card("Members of the standalone store"));
    await see("leader", card("Members of the cluster's store"));
    await isopod("kv", "put", "/other/key", "1");
    await row("/other/key").waitFor();
    await page.getByRole("searchbox").fill("/shop/");
    await eventually(() => card("Keys").locator("tbody tr").count(), 3);
  });

  scenario("a key's change and its deletion are undone", "store/%2Fshop%2Flimits", async () => {
    const value = () => isopod("kv", "get", "/shop/limits", "--print-value-only");
    const versions = async () => (await page.locator(".value").allTextContents()).join(" ");
    await eventually(versions, '{"orders": 250} {"orders": 100}');
    await confirm(/^Undo revision/);
    assert.equal(await value(), '{"orders": 100}');
    await eventually(versions, '{"orders": 100} {"orders": 250} {"orders": 100}');
    await confirm("Delete key /shop/limits");
    assert.equal(await value(), "");
    await see("Deleted at revision");
    await confirm(/^Undo revision/);
    await eventually(versions, '{"orders": 100}');
  });

  scenario("roles show their weights and shares", "roles", async () => {
    await see(/^2$/, row("analytics"));
    await see("0.2 CPUs, 128 MiB", row("analytics"));
    await see(/^[\d.]*[1-9][\d.]*%$/, row("analytics"));
    await see("Connected", row("reports"));
    await isopod("offers", "quota", "batch", "--limit", "cpus=3");
    await see("3 CPUs", row("batch"));
  });

  scenario("hosts show their versions", "hosts", async () => {
    const version = (await isopod("--version")).match(/\d+\.\d+\.\d+/)?.[0];
    await see(`${version}`, row("lab"));
    await see("None yet.", card("Latest upgrade"));
  });

  scenario("hosts show an upgrade's progress", "hosts", async () => {
    // A real upgrade of the OS needs virtual machines, so this one response is made up.
    const machine = (name: string, version: string, isVerified: boolean) => ({
      name,
      report: {
        binary: { version: "9.0.0" },
        os: { version, state: isVerified ? "good" : "trial" },
      },
      step: { id: name, upgrade: "u", isVerified },
    });
    const upgrade = {
      id: "u",
      target: { osImage: "shop.example/os:1.1" },
      phase: "upgrading",
      total: 3,
    };
    const json = {
      upgrade,
      machines: [machine("lab", "1.1", true), machine("rack", "1.1", false)],
    };
    await page.route("**/v1-isopod/upgrade", (route) => route.fulfill({ json }));
    await see("1 of 3 machines", card("Latest upgrade"));
    await see("Updated", row("lab"));
    await see("isopod OS 1.1 (on trial)", row("rack"));
    await page.unrouteAll();
  });

  scenario("the plan is a graph that follows its file", "plan", async () => {
    for (const total of ["1 to destroy", "2 to replace", "1 to change", "1 to add"]) {
      await see(total, page.locator(".card-header"));
    }
    await page
      .locator('path[data-from="terraform_data.database"][data-to="terraform_data.web"]')
      .waitFor();
    await press("terraform_data.web");
    await see("(sensitive)", dialog());
    assert.doesNotMatch(await page.content(), /hunter/);
    await press("Close");
    await isopod(
      "infra",
      "-chdir=/run/infra",
      "plan",
      "-destroy",
      "-var",
      "release=1",
      "-out=change.plan",
    );
    await see("5 to destroy");
  });
}
