//! The `docker` provider. It runs isopod's own docker commands, since `create_args` are their flags.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use isopod_vagrantfile::{text, texts};

use crate::host;
use crate::project::Machine;

/// The file in a machine's directory with the id of the engine that holds its container.
const ENGINE_FILE: &str = "engine_id";
/// The time within which a command that cannot work is expected to end.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Runs an engine command on the machine's container.
pub(crate) fn control(directory: &Path, command: &[&str]) -> Result<String> {
    host::output(host::isopod()?.args(command).arg(std::fs::read_to_string(directory.join("id"))?))
}

/// Returns the container's state. Fails if the engine cannot tell: the container may still exist.
pub(crate) fn state(directory: &Path) -> Result<&'static str> {
    if !directory.join("id").try_exists()? {
        return Ok("not_created");
    }
    match control(directory, &["container", "inspect", "--format", "{{.State.Status}}"]) {
        Ok(status) if status == "running" => Ok("running"),
        Ok(status) if status == "paused" => Ok("paused"),
        Ok(_) => Ok("stopped"),
        Err(error) if error.to_string().to_lowercase().contains("no such container") => {
            check_same_engine(directory)?;
            Ok("not_created")
        }
        Err(error) => Err(error.context("cannot ask the container engine about this machine")),
    }
}

fn record_engine(directory: &Path) -> Result<()> {
    host::write(&directory.join(ENGINE_FILE), &engine_id()?)
}

fn engine_id() -> Result<String> {
    host::output(host::isopod()?.args(["info", "--format", "{{.ID}}"]))
}

/// Fails unless the engine is the one that created the container. Another may answer in its place:
/// `DOCKER_HOST` may have changed, or a missing socket may have started a new one.
fn check_same_engine(directory: &Path) -> Result<()> {
    // Earlier releases did not record the engine.
    let Ok(recorded) = std::fs::read_to_string(directory.join(ENGINE_FILE)) else { return Ok(()) };
    ensure!(
        recorded == engine_id()?,
        "this machine's container is on another engine than the one that answers: start that engine \
         or point DOCKER_HOST to it, or, if it is gone for good, delete {}",
        directory.display()
    );
    Ok(())
}

/// Starts the container. Unless `remains_running` is false, its command must keep running.
pub(crate) fn start(machine: &Machine<'_>) -> Result<()> {
    control(&machine.directory, &["start"])?;
    record_engine(&machine.directory)?;
    if machine.config.provider.get("remains_running") == false {
        return Ok(());
    }

    std::thread::sleep(SETTLE_TIME);
    ensure!(
        state(&machine.directory)? == "running",
        "the container's command has ended: see `docker-logs`, or set `remains_running = false` if \
         that is intended"
    );
    Ok(())
}

/// Returns the published ports, each as the guest's and the host's.
pub(crate) fn ports(directory: &Path) -> Result<Vec<[String; 2]>> {
    // A line reads `80/tcp -> 0.0.0.0:8080`, and is repeated for IPv6.
    let pair = |line: &str| Some([line.split_once('/')?.0.into(), line.rsplit_once(':')?.1.into()]);
    let mut pairs: Vec<[String; 2]> =
        control(directory, &["port"])?.lines().filter_map(pair).collect();
    pairs.dedup();
    Ok(pairs)
}

/// Returns whether the container has a host directory mounted at `path`.
pub(crate) fn mounts(machine: &Machine<'_>, path: &str) -> Result<bool> {
    let report = control(&machine.directory, &["inspect", "--format", "{{json .Mounts}}"])?;
    let mounts: serde_json::Value = serde_json::from_str(&report)?;
    Ok(mounts
        .as_array()
        .into_iter()
        .flatten()
        .any(|mount| mount["Type"] == "bind" && mount["Destination"] == path))
}

/// Returns the machine's image, which it builds if there is a `build_dir`.
pub(crate) fn image(machine: &Machine<'_>) -> Result<String> {
    let settings = &machine.config.provider;
    let Some(path) = settings.text("build_dir") else {
        return settings.text("image").context("the docker provider needs `image` or `build_dir`");
    };
    let context = machine.path(&path);
    let file = settings.text("dockerfile");

    let mut build = host::isopod()?;
    build.args(["build", "--quiet"]);
    build.args(file.map(|name| format!("--file={}", context.join(name).display())));
    host::output(build.args(texts(settings.get("build_args"))).arg(context))
}

pub(crate) fn create(machine: &Machine<'_>, image: &str) -> Result<()> {
    let entry = serde_json::json!({ "name": machine.name, "project": machine.project.root, "directory": machine.directory });
    host::write(&machine.index_entry()?, &entry.to_string())?;

    // An earlier container may have been removed behind our back, with all that was done in it.
    for marker in ["action_provision", "key_inserted"] {
        std::fs::remove_file(machine.directory.join(marker)).ok();
    }

    let settings = &machine.config.provider;
    let name = settings.text("name").unwrap_or_else(|| {
        format!("devbox-{}", host::short_hash(&machine.directory.to_string_lossy()))
    });
    let mut flags = vec![format!("--name={name}")];
    flags.extend(machine.config.vm.text("hostname").map(|name| format!("--hostname={name}")));
    flags.extend(settings.text("privileged").map(|_| "--privileged".to_owned()));
    for (setting, flag) in [("ports", "publish"), ("volumes", "volume"), ("expose", "expose")] {
        flags.extend(texts(settings.get(setting)).iter().map(|value| format!("--{flag}={value}")));
    }
    flags.extend(
        settings
            .get("env")
            .as_object()
            .into_iter()
            .flatten()
            .map(|(name, value)| format!("--env={name}={}", text(value).unwrap_or_default())),
    );
    let ssh_port = machine.config.ssh("guest_port").as_u64().unwrap_or(22);
    flags.extend(settings.text("has_ssh").map(|_| format!("--publish=127.0.0.1::{ssh_port}")));
    for forward in crate::network::forwards(machine)? {
        let protocol = if forward.protocol == isopod_vm::Protocol::Udp { "udp" } else { "tcp" };
        flags.push(format!("--publish={}:{}/{protocol}", forward.host, forward.guest_port));
    }
    flags.extend(settings.text("stop_timeout").map(|seconds| format!("--stop-timeout={seconds}")));
    for folder in crate::folders::shared(machine) {
        std::fs::create_dir_all(&folder.host_path)?;
        let access = if folder.is_read_only() { ":ro" } else { "" };
        flags.push(format!(
            "--volume={}:{}{access}",
            folder.host_path.display(),
            folder.guest_path
        ));
    }
    record_engine(&machine.directory)?;
    let id = host::output(
        host::isopod()?
            .arg("create")
            .args(flags)
            .args(texts(settings.get("create_args")))
            .arg(image)
            .args(texts(settings.get("cmd"))),
    )?;
    host::write(&machine.directory.join("id"), &id)
}
