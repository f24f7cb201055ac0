//! Brings back the deploy keys of the applications that are new to this machine. If the machine
//! already has the application, a missing key was revoked and must not return.

use std::collections::BTreeSet;

use isopod_client::api::apps;

use super::{Outline, Session};
use crate::deploy_keys::DeployKey;
use crate::manifest::Project;
use crate::output::warn;

pub(super) fn plan<'a>(session: &Session<'a>, outline: &mut Outline) -> BTreeSet<&'a DeployKey> {
    let is_new = |name: &str, project: &Project| {
        let record = session.engine_root.join(apps::DIRECTORY).join(name);
        // The engine may have no record of a cluster's application, so pushed trees count too. A path
        // that cannot be inspected counts as present, so that no revoked key returns.
        let mut traces = project.pushes.iter().chain([&record]);
        !session.options.is_copy && traces.all(|path| matches!(path.try_exists(), Ok(false)))
    };
    let projects = session.manifest.projects.iter().filter(|(name, project)| is_new(name, project));
    let keys = BTreeSet::from_iter(projects.flat_map(|(_, project)| &project.keys));
    keys.iter().for_each(|key| outline.step("allow", key.name()));
    keys
}

/// Installs a key. A failure is only a warning: the new machine may lack the key's account, and the
/// application runs without the key.
pub(super) fn install(key: &DeployKey) {
    if let Err(error) = key.install() {
        warn(format!("cannot add {}: {error:#}; run `isopod deploy allow`", key.name()));
    }
}
