//! The user namespace options of sandboxes, containers and mounts.

use isopod_cri::Status;
use isopod_cri::v1::{self, NamespaceMode};
use isopod_engine::IdMappings;
use isopod_oci::runtime::IdMapping;

use crate::service::Result;

/// Returns the mappings that namespace options ask for, or `None` for the node's user namespace.
pub(crate) fn requested(options: Option<&v1::NamespaceOption>) -> Result<Option<IdMappings>> {
    let Some(user) = options.and_then(|options| options.userns_options.as_ref()) else {
        return Ok(None);
    };
    let mappings = convert(&user.uids, &user.gids);
    match (NamespaceMode::try_from(user.mode), mappings) {
        (Ok(NamespaceMode::Node), None) => Ok(None),
        (Ok(NamespaceMode::Pod), Some(mappings)) => Ok(Some(mappings)),
        _ => Err(Status::invalid_argument(
            "a user namespace needs the mode POD with mappings, or NODE without them",
        )),
    }
}

/// Refuses a container that differs from its sandbox in its own mappings or those of a mount.
pub(crate) fn check_container(
    options: Option<&v1::NamespaceOption>,
    mounts: &[v1::Mount],
    sandbox: Option<&IdMappings>,
) -> Result<()> {
    if requested(options)?.as_ref() != sandbox {
        return Err(Status::invalid_argument("the user namespace differs from the sandbox's"));
    }
    for mount in mounts {
        let is_image = mount.image.as_ref().is_some_and(|spec| !spec.image.is_empty());
        let problem = if convert(&mount.uid_mappings, &mount.gid_mappings).as_ref() != sandbox {
            "its ID mappings differ from the sandbox's"
        } else if is_image && sandbox.is_some() {
            "an image cannot be mounted in a user namespace"
        } else {
            continue;
        };
        let path = &mount.container_path;
        return Err(Status::invalid_argument(format!("the mount at {path}: {problem}")));
    }
    Ok(())
}

/// Returns the options of a sandbox's status.
pub(crate) fn report(mappings: &IdMappings) -> v1::UserNamespace {
    let range = |&IdMapping { container_id, host_id, size }: &IdMapping| v1::IdMapping {
        container_id,
        host_id,
        length: size,
    };
    v1::UserNamespace {
        mode: NamespaceMode::Pod.into(),
        uids: mappings.uids.iter().map(range).collect(),
        gids: mappings.gids.iter().map(range).collect(),
    }
}

fn convert(uids: &[v1::IdMapping], gids: &[v1::IdMapping]) -> Option<IdMappings> {
    let range = |&v1::IdMapping { container_id, host_id, length }: &v1::IdMapping| IdMapping {
        container_id,
        host_id,
        size: length,
    };
    let mappings = IdMappings {
        uids: uids.iter().map(range).collect(),
        gids: gids.iter().map(range).collect(),
    };
    (mappings != IdMappings::default()).then_some(mappings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_container_and_its_mounts_have_the_sandboxs_mappings() {
        let ranges = |host_id: Option<u32>| {
            let range = |host_id| v1::IdMapping { container_id: 0, host_id, length: 65_536 };
            Vec::from_iter(host_id.map(range))
        };
        for (of_sandbox, of_container, of_mount, is_accepted) in [
            (None, None, None, true),
            (Some(65_536), Some(65_536), Some(65_536), true),
            (None, Some(65_536), None, false),
            (None, None, Some(65_536), false),
            (Some(65_536), None, Some(65_536), false),
            (Some(65_536), Some(65_536), None, false),
            (Some(65_536), Some(131_072), Some(65_536), false),
        ] {
            let mappings = |host_id| convert(&ranges(host_id), &ranges(host_id));
            let userns_options = mappings(of_container).as_ref().map(report);
            let options = v1::NamespaceOption { userns_options, ..Default::default() };
            let mount = v1::Mount {
                uid_mappings: ranges(of_mount),
                gid_mappings: ranges(of_mount),
                ..Default::default()
            };

            let outcome = check_container(Some(&options), &[mount], mappings(of_sandbox).as_ref());
            assert_eq!(
                outcome.is_ok(),
                is_accepted,
                "{of_sandbox:?} {of_container:?} {of_mount:?}"
            );
        }
    }
}
