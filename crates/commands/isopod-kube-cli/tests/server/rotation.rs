//! The rotation of the key of Secrets.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use anyhow::{Context, Result, ensure};
use isopod_testkit::{Limited, isopod};
use serde_json::{Value, json};

use crate::fixture::{Api, Cluster};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const KEY_FILE: &str = "server/cred/encryption.key";
const ROTATE: &str = "cluster secrets-encrypt rotate-keys";

/// Returns the flags of a server that keeps its quorum on a slow machine.
fn flags(name: &str) -> [&str; 5] {
    ["--node-name", name, "--peer-port=0", "--token=t", "--etcd-arg=election-timeout=3000"]
}

fn join(name: &str, first: &Cluster) -> Result<Cluster> {
    Cluster::start(&[&flags(name)[..], &["--server", &first.url]].concat())
}

fn create(api: &Api, name: &str) -> Result<()> {
    let secret = json!({"metadata": {"name": name}, "data": {"k": "eA=="}});
    api.ok(&format!("POST {SECRETS}"), secret).map(drop)
}

/// Returns the number of Secrets, each of which must have its value.
fn count(server: &Cluster) -> Result<usize> {
    let list = server.admin()?.get(SECRETS)?;
    let items = list["items"].as_array().context("no items")?;
    ensure!(items.iter().all(|secret| secret["data"]["k"] == "eA=="), "{list}");
    Ok(items.len())
}

fn status(server: &Cluster) -> Result<Value> {
    Ok(serde_json::from_str(&server.run(isopod(), "cluster secrets-encrypt status -o json")?)?)
}

#[test]
fn three_servers_change_their_key_under_writes_and_refuse_while_one_is_down() -> Result<()> {
    let a = Cluster::start(&flags("a"))?;
    let (b, mut c) = (join("b", &a)?, join("c", &a)?);
    create(&a.admin()?, "before")?;
    let old = fs::read(a.path(KEY_FILE))?;

    let is_done = AtomicBool::new(false);
    let written = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let api = c.admin()?;
            let mut written = 0;
            while !is_done.load(Ordering::Relaxed) {
                create(&api, &format!("during-{written}"))?;
                written += 1;
            }
            anyhow::Ok(written)
        });
        let rotated = a.run(isopod(), ROTATE).and_then(|_| b.run(isopod(), ROTATE));
        is_done.store(true, Ordering::Relaxed);
        rotated.and(writer.join().expect("no panic"))
    })?;

    let new = fs::read(a.path(KEY_FILE))?;
    assert!(new.len() == 32 && new != old);
    for server in [&a, &b, &c] {
        assert_eq!(fs::read(server.path(KEY_FILE))?, new);
        assert_eq!(count(server)?, written + 1);
    }
    a.run(isopod(), "cluster history secret/before")?;

    c.kill()?;
    Limited::HANG.until("the refusal", || {
        a.run(isopod(), ROTATE).is_err_and(|error| error.to_string().contains("server c is down"))
    })?;
    assert_eq!(fs::read(a.path(KEY_FILE))?, new);
    assert_eq!(status(&a)?["stage"], "reencrypt_finished");

    let snapshots = a.run(isopod(), "cluster snapshot list")?;
    assert_eq!(snapshots.matches("before-rotation-a-").count(), 1, "{snapshots}");

    // A start reads every Secret from the store, with the one key that is left.
    c.restart(&flags("c"))?;
    assert_eq!(count(&c)?, written + 1);
    Ok(())
}

#[test]
fn a_kill_after_any_step_loses_no_secret_and_every_snapshot_restores() -> Result<()> {
    let mut server = Cluster::start(&flags("a"))?;
    let mut snapshots = Vec::new();
    let mut stages = Vec::new();
    for step in ["begin", "continue", "continue", "continue"] {
        let api = server.admin()?;
        create(&api, &format!("s{}", snapshots.len()))?;
        snapshots.push(api.ok("POST /v1-isopod/snapshots/test", Value::Null)?["name"].clone());
        let progress = api.ok(&format!("POST /v1-isopod/secrets-encrypt/{step}"), Value::Null)?;
        stages.push(progress["stage"].clone());

        server.restart(&flags("a"))?;
        assert_eq!(count(&server)?, snapshots.len());
    }
    assert_eq!(stages, ["reencrypt_active", "reencrypt_active", "retire", "reencrypt_finished"]);

    // One from before the rotation, and one with Secrets under both keys.
    for (index, name) in snapshots.iter().enumerate().take(2) {
        server.kill()?;
        let name = name.as_str().context("no name")?;
        server.run(isopod(), &format!("cluster restore --yes --data-dir . {name}"))?;
        server.restart(&flags("a"))?;
        server.run(isopod(), ROTATE)?;
        assert_eq!(count(&server)?, index + 1);
        assert_eq!(fs::read(server.path(KEY_FILE))?.len(), 32);
    }
    Ok(())
}
