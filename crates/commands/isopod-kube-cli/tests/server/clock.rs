//! Certificates after the wall clock jumps. libfaketime moves it for the test's processes alone.
//! A static binary loads no library, so QEMU runs it, and reads the clock on its behalf.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use http::Method;
use isopod_base::times::Timestamp;
use isopod_certificates::Description;
use isopod_kube_client::{Client, Config, Key, Resource};
use isopod_testkit::{Limited, TempDir, peer, skip, temp_dir};
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use crate::machines::Machine;

/// A wall clock that several processes share.
struct Clock {
    library: PathBuf,
    emulator: PathBuf,
    directory: TempDir,
}

impl Clock {
    /// Returns `None`, and reports the skip, without libfaketime or QEMU.
    fn new() -> Result<Option<Self>> {
        let library = format!("/usr/lib/{}-linux-gnu/faketime", std::env::consts::ARCH);
        let library = Path::new(&library).join("libfaketimeMT.so.1");
        let emulator = peer(&format!("qemu-{}", std::env::consts::ARCH));
        let Some(emulator) = emulator.filter(|_| library.exists()) else {
            skip("clock", "needs the packages faketime and qemu-user");
            return Ok(None);
        };
        let clock = Self { library, emulator, directory: temp_dir("clock")? };
        clock.set("+0d")?;
        Ok(Some(clock))
    }

    fn set(&self, offset: &str) -> Result<()> {
        let path = self.directory.path().join("offset");
        Ok(isopod_base::files::replace_volatile(&path, offset.as_bytes(), 0o644)?)
    }

    fn drive(&self, native: Command) -> Command {
        let mut command = Command::new(&self.emulator);
        command.env_clear().arg(native.get_program()).args(native.get_args());
        command.env("LD_PRELOAD", &self.library);
        command.env("FAKETIME_TIMESTAMP_FILE", self.directory.path().join("offset"));
        let switches = ["FAKETIME_CACHE_DURATION", "FAKETIME_DONT_FAKE_MONOTONIC"];
        let more = ["FAKETIME_DISABLE_SHM", "NO_FAKE_STAT"];
        command.envs(switches.into_iter().chain(more).map(|name| (name, "1")));
        command
    }
}

fn is_from_the_future(certificate: &Path) -> Option<bool> {
    Some(Description::of_file(certificate).ok()?.not_before > Timestamp::now())
}

mod long {
    use super::*;

    #[test]
    fn an_agent_replaces_what_a_server_issued_while_only_its_clock_was_ahead() -> Result<()> {
        let Some(clock) = Clock::new()? else { return Ok(()) };
        let mut server = Machine::server("a")?;
        server.start(clock.drive(server.command(&["--token=t"])), "wrote the kubeconfig")?;
        let admin = Config::load(Some(&server.path("kubeconfig")), None)?;
        let mut agent = Machine::agent("n")?;
        agent.join(&admin.server, "t")?;
        let certificate = agent.path("agent/pki/kubelet.crt");

        // This is too little for the server to renew its own certificate. Each start renews an agent's.
        clock.set("+100d")?;
        Limited::seconds(120).until("a certificate from the future", || {
            let is_stored = || is_from_the_future(&certificate) == Some(true);
            agent.start(agent.command(&[]), "renewed the node's certificates").is_ok()
                && Limited::seconds(5).until("the file", is_stored).is_ok()
        })?;
        clock.set("+0d")?;
        Limited::seconds(120)
            .until("the recovery", || is_from_the_future(&certificate) == Some(false))
    }

    #[test]
    fn certificates_recover_after_the_clock_jumps_ahead_and_back() -> Result<()> {
        let Some(clock) = Clock::new()? else { return Ok(()) };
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
        let are_from_the_future =
            |expected| files.iter().all(|file| is_from_the_future(file) == Some(expected));
        clock.set("+300d")?;
        Limited::seconds(120).until("the renewal", || are_from_the_future(true))?;
        let future_kubeconfig = agent.path("future.kubeconfig");
        fs::copy(agent.path("agent/cred/node.kubeconfig"), &future_kubeconfig)?;
        clock.set("+0d")?;
        Limited::seconds(120).until("the recovery", || are_from_the_future(false))?;

        let code = |client: &Client| {
            let answer =
                runtime.block_on(client.send(Method::GET, "/api/v1/services", &Value::Null));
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
}
