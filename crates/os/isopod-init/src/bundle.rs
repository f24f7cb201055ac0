//! Runs a container from LinuxKit's bundle layout: `config.json` and `runtime.json`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use isopod_oci::runtime::{Mount, Spec};
use isopod_runtime::{CreateOptions, ExecOptions, Runtime};
use rustix::mount::{UnmountFlags, mount_bind, unmount};

use crate::links::{self, Interface};
use crate::mounts::mount;

const STATE: &str = "/run/isopod/init-containers";
/// Holds a file for each bundle whose mounts exist, since they outlast restarts.
const PREPARED: &str = "/run/isopod/init-prepared";

/// The contents of `runtime.json`.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct Preparation {
    cgroups: Option<Vec<String>>,
    mounts: Option<Vec<Mount>>,
    mkdir: Option<Vec<String>>,
    interfaces: Option<Vec<Interface>>,
    #[serde(rename = "bindNS")]
    bind_namespaces: BTreeMap<String, String>,
}

/// Prepares and starts a container. Returns the id of its first process, a child of the caller.
pub(crate) fn start(name: &str, bundle: &Path) -> Result<i32> {
    let preparation: Preparation = match fs::read(bundle.join("runtime.json")) {
        Ok(text) => serde_json::from_slice(&text).context("invalid runtime.json")?,
        Err(_) => Preparation::default(),
    };
    let marker = Path::new(PREPARED).join(name);
    if !marker.exists() {
        prepare_file_systems(&preparation, &bundle.join("rootfs"))?;
        fs::create_dir_all(&marker)?;
    }
    delete(name)?;
    let runtime = Runtime::new(STATE);
    let pid = runtime.create(name, CreateOptions::bundle(bundle))?.pid;
    for interface in preparation.interfaces.iter().flatten() {
        links::attach(interface, pid)
            .with_context(|| format!("cannot set up the interface {}", interface.name))?;
    }
    for (kind, path) in preparation.bind_namespaces.iter().filter(|(_, path)| !path.is_empty()) {
        bind_namespace(pid, kind, path.as_ref())
            .with_context(|| format!("cannot bind a namespace to {path}"))?;
    }
    runtime.load(name)?.start()?;
    Ok(pid)
}

/// Kills and removes the container, if there is one.
pub(crate) fn delete(name: &str) -> Result<()> {
    Runtime::new(STATE)
        .load(name)
        .map_or(Ok(()), |container| Ok(container.delete(true).map(drop)?))
}

/// Starts a command in the container, as its main process's user.
pub(crate) fn exec(name: &str, bundle: &Path, args: &[String]) -> Result<i32> {
    let spec: Spec = serde_json::from_slice(&fs::read(bundle.join("config.json"))?)?;
    let mut process = spec.process.context("config.json has no process")?;
    process.args = args.to_vec();
    Ok(Runtime::new(STATE).load(name)?.exec(ExecOptions::new(process))?.pid)
}

fn prepare_file_systems(preparation: &Preparation, rootfs: &Path) -> Result<()> {
    let create = |path: &Path| {
        fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
    };
    for entry in preparation.mounts.iter().flatten() {
        let options: Vec<_> = entry.options.iter().map(String::as_str).collect();
        for option in &options {
            if let Some(("upperdir" | "workdir", path)) = option.split_once('=') {
                create(path.as_ref())?;
            }
        }
        let source = entry.source.as_deref();
        let kind = entry.kind.as_deref();
        // Joining keeps an absolute destination as it is.
        mount(source.unwrap_or(""), rootfs.join(&entry.destination), kind.unwrap_or(""), &options)?;
    }
    preparation.mkdir.iter().flatten().try_for_each(|path| create(&rootfs.join(path)))?;
    preparation
        .cgroups
        .iter()
        .flatten()
        .try_for_each(|name| create(format!("/sys/fs/cgroup/{name}").as_ref()))
}

fn bind_namespace(pid: i32, kind: &str, path: &Path) -> std::io::Result<()> {
    // Only an earlier run leaves a namespace mounted here.
    unmount(path, UnmountFlags::DETACH).ok();
    path.parent().map(fs::create_dir_all).transpose()?;
    fs::write(path, "")?;
    Ok(mount_bind(format!("/proc/{pid}/ns/{kind}"), path)?)
}
