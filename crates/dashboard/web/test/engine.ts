// The pages of containers, images and volumes.

import assert from "node:assert/strict";
import { isopod, visit } from "./harness";
import {
  agree,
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
  seeCharts,
} from "./user";

function inspect(name: string, field: string): Promise<string> {
  return isopod("inspect", "-f", `{{.State.${field}}}`, name);
}

export function engineTests(): void {
  scenario(
    "containers are grouped by project, and one that fails is explained",
    "containers",
    async () => {
      await see("127.0.0.1:8080 → 80", card("shop"));
      await see("scratchpad", card("Other containers"));
      await see("Exited (1)", row("shop-mailer-1"));
      await press("Why? Explain container shop-mailer-1");
      await see("SMTP_HOST is not set", dialog());
    },
  );

  scenario(
    "a container has graphs, a growing log and a terminal",
    "containers/shop-web-1",
    async () => {
      await seeCharts();
      await follow("Logs");
      const last = page.getByRole("log").locator("div").last();
      const order = Number(
        (await last.textContent())?.match(/^[\d:]+ GET \/orders\/(\d+) 200$/)?.[1],
      );
      await see(`/orders/${order + 1}`);
      await page.getByRole("searchbox").fill(`/orders/${order}`);
      await eventually(() => page.getByRole("log").locator("div").count(), 1);
      await exerciseTerminal();
    },
  );

  scenario("leaving a terminal ends its shell", "containers/shop-db-1/terminal", async () => {
    const processCount = async () => (await isopod("top", "shop-db-1")).split("\n").length - 1;
    // The previous page has a terminal too.
    await page.getByRole("heading", { name: "shop-db-1" }).waitFor();
    await see("#", page.locator(".xterm-rows"));
    assert.equal(await processCount(), 3);
    await visit(page, "containers");
    await eventually(processCount, 2);
  });

  scenario("a container is stopped, started, restarted and deleted", "containers", async () => {
    await confirm("Stop container scratchpad");
    assert.equal(await inspect("scratchpad", "Status"), "exited");
    await press("Start container scratchpad");
    await see("Running", row("scratchpad"));
    const started = await inspect("scratchpad", "StartedAt");
    await confirm("Restart container scratchpad");
    assert.notEqual(await inspect("scratchpad", "StartedAt"), started);
    await confirm("Delete container scratchpad");
    await row("scratchpad").waitFor({ state: "detached" });
    await assert.rejects(inspect("scratchpad", "Status"));
  });

  scenario("an image appears and is deleted", "images", async () => {
    await see(/^[\d.]+ MiB$/, row("shop/web:1.4"));
    await isopod("tag", "shop/web:1.4", "shop/spare:1");
    await confirm("Delete image shop/spare:1");
    await row("shop/spare:1").waitFor({ state: "detached" });
    assert.doesNotMatch(await isopod("images"), /spare/);
  });

  scenario("routes lead to workloads and containers", "routes", async () => {
    await see("Deployment · 2 of 2 ready");
    const edges = await page
      .locator(".graph path")
      .evaluateAll((paths) => paths.map(({ dataset }) => `${dataset.from} ${dataset.to}`));
    assert.ok(edges.includes("Ingress/default/shop/shop.example/cart Service/default/storefront"));
    assert.ok(edges.includes("Service/default/catalog StatefulSet/default/catalog"));
    await see(/targetPort 80, but pod\/catalog-0 listens on no port/, page.locator(".box.bad"));
    const link = page.getByRole("link", { name: "shop.example/cart" });
    assert.equal(await link.getAttribute("href"), "http://shop.example/cart");
    await press("Why? Explain service search");
    await see("Insufficient cpu", dialog());
    await press("Close");
    await page.getByRole("searchbox").fill("127.0.0.1:8080");
    await eventually(() => page.locator(".box").count(), 2);
    await follow("shop-web-1");
    await page.getByRole("heading", { name: "shop-web-1" }).waitFor();
  });

  scenario("a domain shows on its route and its container", "routes", async () => {
    await isopod("proxy", "set", "--http-port", "8180", "--https-port", "0");
    const labels = ["domain=blog.test", "port=80", "tls=off"].map((it) => `-lisopod.proxy.${it}`);
    await isopod("run", "-d", "--init", "--name=blog", ...labels, "shop/web:1.4", "httpd", "-f");
    try {
      await see("Proxy · 1 of 1 ready");
      const link = page.getByRole("link", { name: "blog.test" });
      assert.equal(await link.getAttribute("href"), "http://blog.test:8180/");
      await visit(page, "containers");
      await see("blog.test", row("blog"));
      await visit(page, "containers/blog");
      await see("blog.test", card("Details"));
    } finally {
      await isopod("rm", "--force", "blog");
    }
  });

  scenario(
    "a project is stopped, started and deleted, and then its volume",
    "volumes",
    async () => {
      await see("2.9 MiB", row("shop_data"));
      await see(/Volumes\s*2.9 MiB/, card("Disk use"));
      await agree("Delete volume shop_data");
      await see("in use", dialog());
      await press("Close");

      const running = () => isopod("ps", "--quiet", "--filter", "name=shop-(web|db)");
      await visit(page, "containers");
      await confirm("Stop project shop");
      assert.equal(await running(), "");
      await page.getByRole("button", { name: "Stop project shop" }).waitFor({ state: "detached" });
      await press("Start project shop");
      await see("Started project shop.", page.locator(".toasts"));
      assert.equal((await running()).split("\n").length, 2);
      await confirm("Delete project shop");
      await card("shop").waitFor({ state: "detached" });

      await visit(page, "volumes");
      await confirm("Delete volume shop_data");
      await see("No volumes");
      assert.equal(await isopod("volume", "ls", "--quiet"), "");
    },
  );
}
