//! `x-isopod: {copies: 2}`: all of a project's data is in replicated claims, or it does not run.

use std::path::Path;

use isopod_compose::{ComposeError, Project};
use isopod_kube_workload::{MountSource, object_name};

use crate::binds::PLACEHOLDERS;
use crate::recording::PathKind;
use crate::{Converter, Result, Target};

/// Annotation of a claim that was made for a project with two copies.
pub const COPIES: &str = "isopod.io/copies";
/// Annotation of a claim: the directory that it stands for, as the project first named it.
pub const REPLACED_PATH: &str = "isopod.io/replaced-path";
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
    } else if target.data_node.is_some() {
        "move the project to the cluster with one copy, and then ask `isopod up` for the second"
    } else {
        return Ok(());
    };
    Err(ComposeError::Project(format!("x-isopod.copies cannot be 2: {reason}")))
}

/// Returns the name of the claim for a path within a project.
#[must_use]
pub fn claim_of_path(relative: &Path) -> String {
    object_name(&format!("./{}", relative.display()))
}

impl Converter<'_> {
    /// Returns the claim that has taken over a path, or a directory above it.
    pub(crate) fn replaced_bind(&mut self, path: &Path) -> Result<Option<MountSource>> {
        if self.is_on_a_node(path) {
            return Ok(None);
        }

        for directory in path.ancestors() {
            if let Some(name) = self.claim_replacing(directory) {
                // A server would fill a new claim with the files from before the inner claim.
                if !self.target.claims.contains_key(&name) {
                    self.check_no_claim_below(directory)?;
                }
                return self.part_of_claim(name, directory, path).map(Some);
            }
        }
        self.check_no_claim_below(path)?;
        Ok(None)
    }

    /// Fails if a claim has taken over a directory below a path, whose mount would lack that data.
    fn check_no_claim_below(&self, path: &Path) -> Result<()> {
        // A mount of the whole project, or of a directory above it, is not meant as its data.
        let within = path.strip_prefix(&self.project.directory).ok();
        let Some(outer) = within.filter(|it| it.file_name().is_some()) else { return Ok(()) };

        for (replaced, claim) in &self.target.replaced_paths {
            // The path may be another checkout's. The claim's name tells which end of it is relative.
            let mut ends = replaced.ancestors().filter_map(|root| replaced.strip_prefix(root).ok());
            let Some(inner) = ends.find(|end| claim_of_path(end) == *claim) else { continue };
            let is_below = inner.starts_with(outer) && inner != outer;
            let mut sources = self.spec.storage.volumes.iter().map(|it| Path::new(&it.source));
            let is_mounted_too = sources.any(|source| source == self.project.directory.join(inner));
            if is_below && !is_mounted_too && self.target.claims.contains_key(claim) {
                let [outer, inner] = [outer, inner].map(Path::display);
                let reason = format!(
                    "./{outer} would lack ./{inner}, which is in the claim {claim}; mount ./{inner} itself"
                );
                return Err(self.refusal("volumes", &reason));
            }
        }
        Ok(())
    }

    /// Returns the name of the claim that has taken over exactly this directory.
    fn claim_replacing(&self, directory: &Path) -> Option<String> {
        let replaced = &self.target.replaced_paths;
        if let Some(name) = replaced.get(directory) {
            return Some(name.clone());
        }

        // Another checkout has another absolute path, but the claim is named after the relative one.
        let name = claim_of_path(directory.strip_prefix(&self.project.directory).ok()?);
        replaced.values().find(|claim| **claim == name).cloned()
    }

    /// Returns the claim that stands for a bind's path, to which some service writes.
    pub(crate) fn replicated_bind(&mut self, field: &str, path: &Path) -> Result<MountSource> {
        const ADVICE: &str = "use a named volume, or mount it read-only everywhere";
        let refusal = |reason: &str, advice: &str| {
            let path = path.display();
            self.refusal(field, &format!("{path} cannot have two copies: {reason}; {advice}"))
        };

        let directory = self.outermost_bind(path);
        let name = match directory.strip_prefix(&self.project.directory) {
            Ok(relative) if relative.file_name().is_some() => claim_of_path(relative),
            Ok(_) => return Err(refusal("the whole project is mounted", ADVICE)),
            Err(_) => return Err(refusal("it is outside the project", ADVICE)),
        };

        let files = &self.target.files;
        let kind = files.kind(directory).map_err(|error| refusal(&error.to_string(), ADVICE))?;
        if kind == PathKind::File {
            return Err(refusal("it is a single file", "mount its directory"));
        }
        if self.is_on_a_node(directory) {
            let advice =
                format!("delete the claim {name} if its files are older, and run `isopod up`");
            return Err(refusal("a node has its files", &advice));
        }

        // A new claim starts empty, so the directory must have no files to lose. A directory that
        // cannot be read may have some, and is refused too.
        let has_only_placeholders = || {
            let entries = files.read_tree(directory);
            entries.is_ok_and(|all| all.iter().all(|it| PLACEHOLDERS.contains(&it.path.as_str())))
        };
        let is_new = !self.target.claims.contains_key(&name);
        if is_new && kind == PathKind::Missing {
            files
                .confirm_missing(directory)
                .map_err(|error| refusal(&error.to_string(), ADVICE))?;
        }
        if is_new && kind == PathKind::Directory && !has_only_placeholders() {
            let advice = "run `isopod up` on a server that has them, or mount it read-only";
            return Err(refusal("its files would not be copied", advice));
        }
        self.part_of_claim(name, directory, path)
    }

    /// Reports whether services use a node's files at a path, as after the restore of an old backup.
    fn is_on_a_node(&self, path: &Path) -> bool {
        let mut known = self.target.data_locations.iter().map(|location| &location.path);
        known.any(|other| other.starts_with(path) || path.starts_with(other))
    }

    /// Returns the outermost ancestor of `path` within the project that some service mounts, or else
    /// `path` itself.
    pub(crate) fn outermost_bind<'p>(&self, path: &'p Path) -> &'p Path {
        let is_mounted = |directory: &&Path| {
            let mut mounts = self.all.services.values().flat_map(|it| &it.storage.volumes);
            mounts.any(|mount| mount.kind == "bind" && Path::new(&mount.source) == *directory)
        };
        let within = path.ancestors().take_while(|it| it.starts_with(&self.project.directory));
        within.filter(is_mounted).last().unwrap_or(path)
    }

    /// Adds the claim that stands for `directory`, and returns the part of it that is `path`.
    fn part_of_claim(
        &mut self,
        name: String,
        directory: &Path,
        path: &Path,
    ) -> Result<MountSource> {
        self.add_claim(&name)?.insert(REPLACED_PATH, directory.display().to_string());
        let subpath =
            path.strip_prefix(directory).expect("it is an ancestor").display().to_string();
        Ok(MountSource::Claim { name, subpath, populate: false })
    }
}
