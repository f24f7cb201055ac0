//! Finds the paths that a server needs in order to load, build and run a project.
//!
//! A path that is missing here is left out, and the server reports it if a service needs it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_app_api::upload::FILES_MAX;
use isopod_compose::{Node, Project, Service, is_remote_context, join_path};
use isopod_compose_files::is_private;
use isopod_dockerfile::IgnoreList;

/// The paths so far. A symbolic link is followed only if the project names it itself.
#[derive(Default)]
pub(crate) struct Inputs {
    pub(crate) paths: BTreeMap<PathBuf, Metadata>,
    /// Those that the project names itself.
    pub(crate) followed: BTreeSet<PathBuf>,
}

impl Inputs {
    /// Adds all that the enabled services need, beside the files that loading has read.
    pub(crate) fn add_project(&mut self, project: &Project) -> Result<()> {
        for path in environment_files(project) {
            self.add_file(&path)?;
        }

        let written = written_paths(project);
        let is_data =
            |path: &Path| written.iter().any(|it| it.starts_with(path) || path.starts_with(it));
        for service in project.services.values() {
            BuildContext::all_of(service).iter().try_for_each(|it| self.add_context(it))?;

            for (source, is_writable) in binds(service) {
                if source.starts_with(&project.directory) && !is_writable && !is_data(&source) {
                    self.add_copy(&source)?;
                }
            }
            for file in granted_files(project, service) {
                self.add_copy(&file)?;
            }
            for option in service.words("security_opt") {
                if let Some(("seccomp", profile)) = option.split_once(['=', ':']) {
                    self.add_file(&join_path(&project.directory, profile))?;
                }
            }
        }
        Ok(())
    }

    /// Adds a path if it is a regular file.
    pub(crate) fn add_file(&mut self, path: &Path) -> Result<()> {
        self.follow(path, Metadata::is_file).map(drop)
    }

    /// Adds a directory without its content. Returns whether the path is one.
    pub(crate) fn add_directory(&mut self, path: &Path) -> Result<bool> {
        self.follow(path, Metadata::is_dir)
    }

    fn follow(&mut self, path: &Path, has_type: fn(&Metadata) -> bool) -> Result<bool> {
        let Some(metadata) = examine(path)?.filter(has_type) else { return Ok(false) };
        self.paths.insert(path.to_owned(), metadata);
        self.followed.insert(path.to_owned());
        Ok(true)
    }

    /// Adds a file or a directory that containers get a copy of.
    fn add_copy(&mut self, path: &Path) -> Result<()> {
        self.add_file(path)?;
        self.add_tree(path, &|path, _| if is_private(path) { Step::Skip } else { Step::Take })
    }

    /// Adds a build context. The builder gets its Dockerfile and its rules even if those exclude them.
    fn add_context(&mut self, context: &BuildContext) -> Result<()> {
        context.dockerfile.iter().try_for_each(|file| self.add_file(file))?;
        self.add_file(&context.rules_file())?;

        let rules = context.rules()?;
        self.add_tree(&context.directory, &|_, name| match rules.excludes(name) {
            false => Step::Take,
            true if rules.skips_all_below(name) => Step::Skip,
            true => Step::Enter,
        })
    }

    /// Adds a directory with its content. `choose` gets each path, and its name below the top.
    fn add_tree(&mut self, top: &Path, choose: &dyn Fn(&Path, &str) -> Step) -> Result<()> {
        let mut pending =
            Vec::from_iter(self.add_directory(top)?.then(|| (top.to_owned(), String::new())));
        while let Some((directory, prefix)) = pending.pop() {
            let failed = || format!("list {}", directory.display());
            for entry in directory.read_dir().with_context(failed)? {
                let entry = entry.with_context(failed)?;
                let name = format!("{prefix}{}", entry.file_name().to_string_lossy());
                let step = choose(&entry.path(), &name);
                if step == Step::Skip {
                    continue;
                }

                let metadata = entry.metadata().with_context(failed)?;
                if metadata.is_dir() {
                    pending.push((entry.path(), name + "/"));
                }
                // A link that the project names itself stands for its target.
                if step == Step::Take {
                    self.paths.entry(entry.path()).or_insert(metadata);
                }
            }
            ensure!(
                self.paths.len() <= FILES_MAX,
                "the project has over {FILES_MAX} files with those in {}: list some in .dockerignore",
                top.display()
            );
        }
        Ok(())
    }
}

/// A directory from which an image is built.
pub(crate) struct BuildContext {
    pub(crate) directory: PathBuf,
    pub(crate) dockerfile: Option<PathBuf>,
}

impl BuildContext {
    /// Returns the local contexts of a service's build.
    pub(crate) fn all_of(service: &Service) -> Vec<Self> {
        let is_local =
            |context: &&str| !is_remote_context(context) && !context.starts_with("service:");
        let others = service.labels("build.additional_contexts");
        let others = others.values().map(String::as_str).filter(is_local);
        let mut all =
            Vec::from_iter(others.map(|it| Self { directory: it.into(), dockerfile: None }));

        if let Some(context) = service.text("build.context").filter(is_local).map(Path::new) {
            let named = service.text("build.dockerfile").map(|file| join_path(context, file));
            let usual = ["Dockerfile", "dockerfile"].map(|name| context.join(name));
            let dockerfile = named.or_else(|| usual.into_iter().find(|it| it.is_file()));
            all.push(Self { directory: context.to_owned(), dockerfile });
        }
        all
    }

    fn rules_file(&self) -> PathBuf {
        let own = self.dockerfile.as_ref().map(|file| file.with_added_extension("dockerignore"));
        own.filter(|it| it.is_file()).unwrap_or_else(|| self.directory.join(".dockerignore"))
    }

    /// Returns the rules that exclude files from it.
    pub(crate) fn rules(&self) -> Result<IgnoreList> {
        let file = self.rules_file();
        if !examine(&file)?.is_some_and(|it| it.is_file()) {
            return Ok(IgnoreList::default());
        }
        read_rules(&file).with_context(|| file.display().to_string())
    }
}

/// The treatment of a path in a tree.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Take,
    /// It is left out, but a path below it may be taken.
    Enter,
    Skip,
}

/// Returns the files of the enabled services' `env_file` and `label_file`.
pub(crate) fn environment_files(project: &Project) -> Vec<PathBuf> {
    let services = project.services.values();
    let entries = services.flat_map(|it| it.items("env_file").iter().chain(it.items("label_file")));
    entries.filter_map(|entry| Some(entry.get("path").unwrap_or(entry).as_str()?.into())).collect()
}

/// Returns the paths of the environment files that may be missing.
pub(crate) fn optional_files(project: &Project) -> Vec<&str> {
    let services = project.services.values().chain(project.disabled.values());
    let entries = services.flat_map(|service| service.items("env_file"));
    let is_optional =
        |entry: &&Node| entry.get("required").is_some_and(|it| it.as_bool() != Some(true));
    entries.filter(is_optional).filter_map(|entry| entry.get("path")?.as_str()).collect()
}

/// Returns the paths in the project that a service can write to, also one of an inactive profile.
pub(crate) fn written_paths(project: &Project) -> BTreeSet<PathBuf> {
    let services = project.services.values().chain(project.disabled.values());
    let mounted = services.flat_map(binds).filter(|(_, is_writable)| *is_writable);
    let devices = project.volumes.values().filter_map(|it| it.at("driver_opts.device")?.as_str());
    let all = mounted.map(|(source, _)| source).chain(devices.map(PathBuf::from));
    all.filter(|path| path.starts_with(&project.directory)).collect()
}

/// Returns the sources of a service's bind mounts, and whether each is writable.
pub(crate) fn binds(service: &Service) -> impl Iterator<Item = (PathBuf, bool)> {
    service.items("volumes").iter().filter_map(|mount| {
        let is_bind = mount.get("type")?.as_str()? == "bind";
        let is_writable = mount.get("read_only").and_then(Node::as_bool) != Some(true);
        Some((mount.get("source").filter(|_| is_bind)?.as_str()?.into(), is_writable))
    })
}

/// Returns the files of the secrets and configs that a service or its build uses.
pub(crate) fn granted_files(project: &Project, service: &Service) -> Vec<PathBuf> {
    let sections = [
        ("secrets", &project.secrets),
        ("build.secrets", &project.secrets),
        ("configs", &project.configs),
    ];
    let files = sections.into_iter().flat_map(|(section, all)| {
        let file = |grant: &Node| all.get(grant.get("source")?.as_str()?)?.get("file")?.as_str();
        service.items(section).iter().filter_map(file)
    });
    files.map(PathBuf::from).collect()
}

fn read_rules(path: &Path) -> Result<IgnoreList> {
    Ok(IgnoreList::parse(&isopod_base::text::read(path)?)?)
}

fn examine(path: &Path) -> Result<Option<Metadata>> {
    let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::InvalidFilename];
    match path.metadata() {
        Err(error) if absent.contains(&error.kind()) => Ok(None),
        found => found.map(Some).with_context(|| format!("examine {}", path.display())),
    }
}
