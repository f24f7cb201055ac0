//! Certificates after the wall clock jumps. libfaketime moves it for the test's processes alone.

use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use http::Method;
use isopod_base::times::Timestamp;
use isopod_certificates::Description;
use isopod_kube_client::{Client, Config, Key, Resource};
use isopod_testkit::{Limited, TempDir, isopod, skip, temp_dir};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::machines::Machine;

/// A wall clock that several processes share.
struct Clock {
    library: PathBuf,
    directory: TempDir,
}

impl Clock {
    /// Returns `None` without the library, or if the binary is static and cannot load it.
    fn new() -> Result<Option<Self>> {
        let library = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
        let library = Path::new(&library).join("libfaketimeMT.so.1");
        let mut header = [0; 4096];
        File::open(isopod())?.read_exact(&mut header)?;
        if !library.exists() || !header.windows(8).any(|text| text == b"ld-linux") {
            return Ok(None);
        }
        let clock = Self { library, directory: temp_dir("clock")? };
        clock.set("+0d")?;
        Ok(Some(clock))
    }

    fn set(&self, offset: &str) -> Result<()> {
        let path = self.directory.path().join("offset");
        Ok(isopod_base::files::replace_volatile(&path, offset.as_bytes(), 0o644)?)
    }

    fn drive(&self, mut command: Command) -> Command {
        command.env("LD_PRELOAD", &self.library);
        command.env("FAKETIME_TIMESTAMP_FILE", self.directory.path().join("offset"));
        let switches = ["FAKETIME_CACHE_DURATION", "FAKETIME_DONT_FAKE_MONOTONIC"];
        let more = ["FAKETIME_DISABLE_SHM", "NO_FAKE_STAT"];
        command.envs(switches.into_iter().chain(more).map(|name| (name, "1")));
        command
    }
}

#[test]
fn certificates_recover_after_the_clock_jumps_ahead_and_back() -> Result<()> {
    let Some(clock) = Clock::new()? else {
        skip("faketime", "needs libfaketime and a dynamically linked isopod");
        return Ok(());
    };
    let runtime = Runtime::new()?;
    let mut server = Machine::server("a")?;
    server.start(clock.drive(server.command(&["--token=t"])), "wrote the kubeconfig")?;
    let admin = Config::load(Some(&server.path("kubeconfig")), None)?;
    let mut agent = Machine::agent("n")?;
    agent.join(&admin.server, "t")?;
    // Without a token, the agent has only its certificate to renew with.
    agent.start(clock.drive(agent.command(&[])), "renewed the node's certificates")?;

    let files = [
        server.path("server/pki/apiserver.crt"),
        server.path("server/pki/admin.crt"),
        server.path("server/pki/peer/member.crt"),
        agent.path("agent/pki/kubelet.crt"),
    ];
    let are_from_the_future = |expected: bool| {
        let start = |file: &PathBuf| Description::of_file(file).map(|it| it.not_before);
        files.iter().all(|file| start(file).is_ok_and(|it| (it > Timestamp::now()) == expected))
    };
    clock.set("+300d")?;
    Limited::seconds(120).until("the renewal", || are_from_the_future(true))?;
    let future_kubeconfig = agent.path("future.kubeconfig");
    fs::copy(agent.path("agent/cred/node.kubeconfig"), &future_kubeconfig)?;
    clock.set("+0d")?;
    Limited::seconds(120).until("the recovery", || are_from_the_future(false))?;

    let code = |client: &Client| {
        let answer = runtime.block_on(client.send(Method::GET, "/api/v1/services", &Value::Null));
        answer.map_or_else(|error| error.code(), |_| 200)
    };
    let admin = Client::new(&admin, "test")?;
    Limited::HANG.until("the administrator's client", || code(&admin) == 200)?;
    assert_eq!(code(&agent.node_client()?), 200);

    // A deletion revokes a certificate that was issued "after" it too.
    let future = Client::new(&Config::load(Some(&future_kubeconfig), None)?, "test")?;
    assert_eq!(code(&future), 200);
    runtime.block_on(admin.create(&Resource::NODES, &json!({"metadata": {"name": "n"}})))?;
    runtime.block_on(admin.delete(&Resource::NODES, &Key::new("", "n"), &Value::Null))?;
    assert_eq!(code(&future), 401);
    Ok(())
}
