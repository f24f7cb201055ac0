//! Converts a service's volumes to mounts, and carries anonymous volumes over to a new container.

use std::path::Path;

use isopod_compose::{Node, Project, Service};
use isopod_docker_types::{
    BindOptions, HostConfig, Mount, MountImageOptions, TmpfsOptions, VolumeOptions,
};

use crate::copies;
use crate::error::Result;
use crate::network::pairs;
use crate::observe::text;
use crate::request::Surroundings;

/// Adds a service's volumes, tmpfs mounts, secrets and configs to a container's configuration.
pub(crate) fn add(
    project: &Project,
    service: &Service,
    around: &Surroundings,
    host: &mut HostConfig,
) -> Result<()> {
    host.mounts.extend(service.items("volumes").iter().map(|node| mount(project, node)));
    for entry in service.words("tmpfs") {
        let (path, options) = entry.split_once(':').unwrap_or((&entry, ""));
        host.tmpfs.insert(path.to_owned(), options.to_owned());
    }
    crate::secrets::file_mounts(project, service, host)?;
    inherit(around, host);
    Ok(())
}

fn mount(project: &Project, node: &Node) -> Mount {
    if let Some(copy) = copies::mount(node, &text(node, "target")) {
        return copy;
    }

    let is_on = |path: &str| node.at(path).and_then(Node::as_bool).unwrap_or(false);
    let number = |path: &str| node.at(path).and_then(Node::as_int).unwrap_or(0);
    let mut mount = Mount {
        kind: text(node, "type"),
        source: text(node, "source"),
        target: text(node, "target"),
        read_only: is_on("read_only"),
        ..Mount::default()
    };
    match mount.kind.as_str() {
        "bind" => {
            let recursive = text(node, "bind.recursive");
            mount.bind_options = Some(BindOptions {
                propagation: text(node, "bind.propagation"),
                // Compose creates the path unless the file forbids that, in the long syntax too.
                create_mountpoint: node.at("bind.create_host_path").and_then(Node::as_bool)
                    != Some(false),
                non_recursive: recursive == "disabled",
                read_only_non_recursive: recursive == "writable",
                read_only_force_recursive: recursive == "readonly",
            });
        }
        "volume" => {
            if let Some(volume) = project.volumes.get(&mount.source) {
                mount.source = text(volume, "name");
            }
            mount.volume_options = Some(VolumeOptions {
                no_copy: is_on("volume.nocopy"),
                subpath: text(node, "volume.subpath"),
                labels: pairs(node, "volume.labels"),
                ..VolumeOptions::default()
            });
        }
        "tmpfs" => {
            mount.tmpfs_options = Some(TmpfsOptions {
                size_bytes: number("tmpfs.size"),
                // Zero selects the engine's default, also for a number that is no mode.
                mode: u32::try_from(number("tmpfs.mode")).unwrap_or(0),
                ..TmpfsOptions::default()
            });
        }
        "image" => {
            mount.image_options = Some(MountImageOptions { subpath: text(node, "image.subpath") })
        }
        _ => {}
    }
    mount
}

/// Reuses the previous container's volumes where the service or its image asks for an anonymous one.
fn inherit(around: &Surroundings, host: &mut HostConfig) {
    let volumes = around.previous_mounts.iter().filter(|mount| mount.kind == "volume");
    for previous in volumes.filter(|mount| !copies::is_copy(&mount.name)) {
        let is_target = |path: &String| Path::new(path) == Path::new(&previous.destination);
        let is_image_volume =
            around.image_volumes.iter().any(is_target) && !host.tmpfs.keys().any(is_target);
        let is_anonymous = |mount: &Mount| mount.kind == "volume" && mount.source.is_empty();

        match host.mounts.iter_mut().find(|mount| is_target(&mount.target)) {
            Some(mount) if is_anonymous(&*mount) => mount.source.clone_from(&previous.name),
            None if is_image_volume => {
                host.mounts.push(Mount {
                    kind: "volume".to_owned(),
                    source: previous.name.clone(),
                    target: previous.destination.clone(),
                    read_only: !previous.rw,
                    ..Mount::default()
                });
            }
            _ => {}
        }
    }
}
