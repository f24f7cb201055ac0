//! Makes the manifest of a project, and the terms that let a server load it as this machine does.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_app_api::upload::{Manifest, Origin, ProjectChoice, SOURCE_BYTES_MAX};
use isopod_base::Digest;
use isopod_compose::{Project, is_true, join_path};
use isopod_compose_files::{
    Disk, Error, Location, ProjectLookup, find_in, find_project, is_private, keep_mentioned,
};

use crate::content::{Conversions, not_utf8};
use crate::inputs::{Inputs, environment_files, optional_files, written_paths};
use crate::{Provenance, git, has_files, has_tracked_files};

/// The value of a stored variable while a client looks for paths. It is valid as a number too.
const STAND_IN: &str = "1";

/// A project as far as a client can load it, which is without the values that its server stores.
pub struct Loaded {
    /// The project.
    pub project: Project,
    /// The operands that name services.
    pub services: Vec<String>,
    lookup: ProjectLookup,
    location: Location,
    /// The texts of the files that were read.
    texts: BTreeMap<PathBuf, String>,
}

/// All that a server needs of a checkout.
pub struct Parcel {
    /// The digest of the manifest.
    pub source: String,
    /// The choice among its files.
    pub choice: ProjectChoice,
    /// The facts for the review.
    pub origin: Origin,
    manifest: Vec<u8>,
    /// A file for each digest.
    files: BTreeMap<String, PathBuf>,
    conversions: Conversions,
}

/// The directory that the paths of a manifest are relative to.
struct Top(PathBuf);

impl Loaded {
    /// Loads a project. `stored` are the names of the variables that its server stores.
    pub fn new(lookup: &ProjectLookup, stored: &[String]) -> Result<Self, Error> {
        let mut lookup = lookup.clone();
        lookup.skip.env_files = true;
        let mut disk = Disk::of(&lookup);
        for name in stored {
            disk.variables.entry(name.clone()).or_insert_with(|| STAND_IN.to_owned());
        }

        let mut texts = BTreeMap::new();
        let (found, location) = find_in(&lookup, disk, &mut texts)?;
        Ok(Self { project: found.project, services: found.services, lookup, location, texts })
    }

    /// Returns the paths of the optional environment files that depend on a variable, as they are written.
    /// The server cannot tell whether such a file is missing or was not sent.
    #[must_use]
    pub fn variable_optional_files(&self) -> Vec<String> {
        let lookup = ProjectLookup { no_interpolate: true, ..self.lookup.clone() };
        // Some projects load only with their variables, as when one names an included file.
        let Ok(found) = find_project(&lookup) else { return Vec::new() };
        let paths = optional_files(&found.project).into_iter();
        paths.filter(|path| path.contains('$')).map(str::to_owned).collect()
    }

    /// Returns the absolute forms of paths on the command line.
    fn absolute<'a>(&self, paths: impl IntoIterator<Item = &'a String>) -> Vec<PathBuf> {
        paths.into_iter().map(|path| join_path(&self.location.working_directory, path)).collect()
    }

    /// Returns the variables of the shell that the files mention.
    fn variables(&self) -> BTreeMap<String, String> {
        let mut texts = self.texts.clone();
        for path in environment_files(&self.project) {
            // The server reports a file that is missing or no text.
            let bytes = std::fs::read(&path).unwrap_or_default();
            let text = isopod_base::text::decode_with_comments(&bytes).unwrap_or_default();
            texts.insert(path, text.into_owned());
        }

        let mut variables = Disk::of(&self.lookup).variables;
        keep_mentioned(&mut variables, &texts);
        // The server has a working directory of its own, and Windows' `HOME` is no path there.
        variables.retain(|name, value| name != "PWD" && (name != "HOME" || value.starts_with('/')));
        variables
    }
}

impl Parcel {
    /// Finds and reads the files of a project.
    ///
    /// # Errors
    /// A file cannot be read or lies outside the repository, or the files are past a limit.
    pub fn of(loaded: &Loaded) -> Result<Self> {
        let Loaded { project, lookup, location, texts, .. } = loaded;
        let named = loaded.absolute(lookup.files.iter().chain(&lookup.env_files));
        for path in &named {
            ensure!(path.is_file(), "{} is no regular file, so it cannot be sent", path.display());
        }

        ensure!(
            !project.environment.get("ISOPOD_REMOTE_FILES").is_some_and(|it| is_true(it)),
            "ISOPOD_REMOTE_FILES is set, but this client cannot leave a project's files to the server: \
             give those files absolute paths, and remove the variable"
        );

        let mut inputs = Inputs::default();
        texts.keys().try_for_each(|path| inputs.add_file(path))?;
        inputs.add_project(project)?;
        inputs.add_directory(&project.directory)?;
        inputs.add_directory(&location.start_directory)?;

        let boundary = boundary_of(&project.directory)?;
        check_boundary(&inputs, &boundary, &named)?;

        let working_directory = match location.working_directory.starts_with(&boundary) {
            true => &location.working_directory,
            false => &location.start_directory,
        };
        inputs.add_directory(working_directory)?;

        let top = Top::above(inputs.paths.keys())?;
        let choice = ProjectChoice {
            working_directory: top.name(working_directory)?,
            start_directory: lookup
                .files
                .is_empty()
                .then(|| top.name(&location.start_directory))
                .transpose()?,
            project_directory: loaded
                .absolute(&lookup.project_directory)
                .first()
                .map(|it| top.name(it))
                .transpose()?,
            files: top.names(&loaded.absolute(&lookup.files))?,
            env_files: top.names(&loaded.absolute(&lookup.env_files))?,
            profiles: lookup.profiles.clone(),
            variables: loaded.variables(),
        };
        let origin = origin_of(loaded, &inputs, &top)?;
        Self::read(&inputs, &top, Conversions::of(&project.directory)?, choice, origin)
    }

    /// Returns the manifest or a file by its digest.
    pub fn content(&self, digest: &str) -> Result<Vec<u8>> {
        if digest == self.source {
            return Ok(self.manifest.clone());
        }
        let path =
            self.files.get(digest).context("the server asks for a file that the project lacks")?;
        let bytes = self.conversions.read(path)?;
        ensure!(
            Digest::sha256(&bytes).hex() == digest,
            "{} has changed while it was sent: run the command again",
            path.display()
        );
        Ok(bytes)
    }

    fn read(
        inputs: &Inputs,
        top: &Top,
        conversions: Conversions,
        choice: ProjectChoice,
        origin: Origin,
    ) -> Result<Self> {
        let mut manifest = Manifest::new();
        let mut files = BTreeMap::new();
        let mut total_bytes = 0;
        for (path, metadata) in &inputs.paths {
            let (entry, size_bytes) = conversions.describe(path, metadata)?;
            total_bytes += size_bytes;
            ensure!(
                total_bytes <= SOURCE_BYTES_MAX,
                "the project has over {} GiB with {}: list large files in .dockerignore",
                SOURCE_BYTES_MAX >> 30,
                path.display()
            );
            files.extend(entry.blob().map(|digest| (digest.to_owned(), path.clone())));
            manifest.insert(top.name(path)?, entry);
        }
        // A link in a build context may lead to a file that the project names, which was followed.
        let parents =
            manifest.keys().flat_map(|name| name.match_indices('/').map(|(end, _)| &name[..end]));
        for parent in BTreeSet::from_iter(parents.map(str::to_owned)) {
            manifest.remove(&parent);
        }
        manifest.remove("");

        let manifest = serde_json::to_vec(&manifest)?;
        let source = Digest::sha256(&manifest).hex().to_owned();
        Ok(Self { source, choice, origin, manifest, files, conversions })
    }
}

fn origin_of(loaded: &Loaded, inputs: &Inputs, top: &Top) -> Result<Origin> {
    let project = &loaded.project;
    let directory = &project.directory;
    let read = Vec::from_iter(loaded.texts.keys().cloned().chain(environment_files(project)));
    let (commit, lineage) = Provenance::Checkout.trace(directory, &read)?;

    let written = written_paths(project);
    let mut tracked = Vec::new();
    for path in &written {
        let is_own = match commit {
            Some(_) => has_tracked_files(directory, path)?,
            None => path.starts_with(directory) && has_files(path),
        };
        tracked.extend(is_own.then_some(path));
    }
    Ok(Origin {
        checkout: directory.display().to_string(),
        untracked: top.names(&lineage.untracked)?,
        ignored: top.names(inputs.paths.keys().filter(|path| is_private(path)))?,
        tracked_mounts: top.names(tracked)?,
        file_mounts: top.names(written.iter().filter(|path| path.is_file()))?,
        ancestors: lineage.ancestors,
        commit,
    })
}

/// Fails if a path leads out of the boundary, unless the command line has `named` it.
fn check_boundary(inputs: &Inputs, boundary: &Path, named: &[PathBuf]) -> Result<()> {
    let resolve =
        |path: &Path| path.canonicalize().with_context(|| format!("examine {}", path.display()));
    let is_named = |path: &Path| {
        named.iter().any(|it| it.starts_with(path) || path == it.with_file_name(".env"))
    };

    let real_boundary = resolve(boundary)?;
    for path in &inputs.followed {
        let real = resolve(path)?;
        // A directory above a named file is exempt, but its other content is not.
        let mut below =
            inputs.paths.range(path.clone()..).take_while(|(it, _)| it.starts_with(path));
        ensure!(
            (path.starts_with(boundary) && real.starts_with(&real_boundary))
                || below.all(|(it, _)| is_named(it)),
            "{} lies outside {}, and is not sent: move it there, or store a secret with `isopod env set`",
            real.display(),
            boundary.display()
        );
    }
    Ok(())
}

/// Returns the directory outside which a compose file cannot make a client send a file: the
/// repository, or else the directory above the project.
fn boundary_of(directory: &Path) -> Result<PathBuf> {
    let way_up = git::ask(directory, &["rev-parse", "--show-cdup"])?;
    Ok(join_path(directory, way_up.as_deref().map_or("..", str::trim_end)))
}

impl Top {
    /// Returns the parent of the deepest directory that holds all paths. That one's name is then
    /// sent too, since the service of a lone Dockerfile is named after its directory.
    fn above<'a>(mut paths: impl Iterator<Item = &'a PathBuf> + Clone) -> Result<Self> {
        let first = paths.next().context("the project has no file")?;
        let common = first.ancestors().find(|it| paths.clone().all(|path| path.starts_with(it)));
        let common = common.context("the project's files lie on several drives")?;
        Ok(Self(common.parent().unwrap_or(common).to_owned()))
    }

    fn name(&self, path: &Path) -> Result<String> {
        let names: Option<Vec<&str>> =
            path.strip_prefix(&self.0)?.iter().map(|it| it.to_str()).collect();
        Ok(names.with_context(|| not_utf8(path))?.join("/"))
    }

    fn names<'a, T: FromIterator<String>>(
        &self,
        paths: impl IntoIterator<Item = &'a PathBuf>,
    ) -> Result<T> {
        paths.into_iter().map(|path| self.name(path)).collect()
    }
}
