//! A client's project, as the server has laid it out.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Result, ensure};
use isopod_app::Commit;
use isopod_app_api::Promotion;
use isopod_app_api::upload::Up;
use isopod_compose_files::Shell;

use crate::Lineage;

/// The files of one `up`. They exist only until it has ended, and all paths here are the server's.
#[derive(Clone, Debug)]
pub struct Upload {
    /// The directory of all applications' uploads.
    pub store: PathBuf,
    /// The directory in which relative data paths that are new get their location.
    pub data_home: PathBuf,
    /// The client's working directory and variables.
    pub shell: Shell,
    /// The project's directory on the client's machine.
    pub checkout: PathBuf,
    /// The sources of writable mounts that have committed files there.
    pub tracked_mounts: BTreeSet<PathBuf>,
    /// The sources of writable mounts that are files there.
    pub file_mounts: BTreeSet<PathBuf>,
    /// The images that take the place of builds.
    pub promotion: Option<Promotion>,
    pub(crate) top: PathBuf,
    pub(crate) commit: Option<Commit>,
    pub(crate) lineage: Lineage,
}

impl Upload {
    /// Describes the files of a request, which lie below `top`.
    #[must_use]
    pub fn new(terms: &Up, top: &Path, store: &Path, data_home: &Path) -> Self {
        let Up { project, origin, .. } = terms;
        let paths = |all: &BTreeSet<String>| all.iter().map(|path| top.join(path)).collect();
        Self {
            store: store.to_owned(),
            data_home: data_home.to_owned(),
            shell: Shell {
                directory: isopod_compose::join_path(top, &project.working_directory),
                variables: project.variables.clone(),
                root: None,
            },
            checkout: origin.checkout.clone().into(),
            tracked_mounts: paths(&origin.tracked_mounts),
            file_mounts: paths(&origin.file_mounts),
            promotion: terms.promotion.clone(),
            top: top.to_owned(),
            commit: origin.commit.clone(),
            lineage: Lineage {
                root: origin.commit.as_ref().map(|it| it.root.clone()).unwrap_or_default(),
                ancestors: origin.ancestors.clone(),
                untracked: paths(&origin.untracked),
            },
        }
    }

    /// Fails if a service would mount a path of the upload itself, and not a copy or the
    /// application's data. Its content would vanish under the running service.
    pub fn check_mount(&self, source: &Path) -> Result<()> {
        ensure!(
            !source.starts_with(&self.store),
            "the mount of {} has no lasting place on the server. A relative path must lie below the \
             project's directory, and be either writable data or read-only files that can be copied: \
             use a volume or an absolute path, or put the files into the image",
            source.display()
        );
        Ok(())
    }
}
