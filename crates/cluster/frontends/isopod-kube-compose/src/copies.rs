//! `x-isopod: {copies: 2}`: all of a project's data is in replicated claims, or it does not run.

use std::path::Path;

use isopod_compose::{ComposeError, Project};
use isopod_kube_workload::{MountSource, object_name};

use crate::recording::PathKind;
use crate::{Converter, Result, Target};

/// Annotation of a claim that was made for a project with two copies.
pub const COPIES: &str = "isopod.io/copies";
/// Directories whose content a service can lose when it changes its node.
pub(crate) const SCRATCH_PATHS: [&str; 2] = ["/tmp", "/var/log"];
/// The storage class of `isopod-kube-replicas`.
pub(crate) const CLASS: &str = "replicated";

/// Fails if a target contradicts the project's number of copies.
pub(crate) fn check_target(project: &Project, target: &Target) -> Result<()> {
    if !project.is_replicated()? {
        return Ok(());
    }
    let reason = if target.storage_class.as_ref().is_some_and(|class| class != CLASS) {
        "it chooses the storage class, so leave out --storage-class"
    } else if target.data_node.is_some() || !target.data_locations.is_empty() {
        "the project has data on one machine already, and that is not converted; deploy it under \
         another name, and copy the data in"
    } else {
        return Ok(());
    };
    Err(ComposeError::Project(format!("x-isopod.copies cannot be 2: {reason}")))
}

impl Converter<'_> {
    /// Returns the claim that stands for a bind's path, to which some service writes.
    pub(crate) fn replicated_bind(
        &mut self,
        field: &str,
        path: &Path,
        kind: PathKind,
    ) -> Result<MountSource> {
        let refusal = |reason: &str| {
            let path = path.display();
            let advice = "use a named volume, or mount it read-only everywhere";
            self.refusal(field, &format!("{path} cannot have two copies: {reason}; {advice}"))
        };
        let Ok(relative) = path.strip_prefix(&self.project.directory) else {
            return Err(refusal("it is outside the project"));
        };
        let name = object_name(&format!("./{}", relative.display()));

        let has_files = !matches!(kind, PathKind::Missing | PathKind::EmptyDirectory);
        if has_files && !self.target.claims.contains_key(&name) {
            return Err(refusal("its files would not be copied"));
        }
        let mounts = self.all.services.values().flat_map(|service| &service.storage.volumes);
        let mut binds = mounts.filter(|it| it.kind == "bind").map(|it| Path::new(&it.source));
        if binds.any(|other| other != path && other.starts_with(path)) {
            return Err(refusal("another mount is a part of it"));
        }

        self.add_claim(&name)?;
        Ok(MountSource::Claim { name, subpath: String::new(), populate: false })
    }
}
