//! A project: its Vagrantfiles, its machines and their directories.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_vagrantfile::{self as vagrantfile, Vagrantfile};

use crate::{boxes, host};

pub(crate) struct Project {
    pub(crate) root: PathBuf,
    pub(crate) data: PathBuf,
    /// The directory of sockets, whose paths must be short.
    pub(crate) runtime: PathBuf,
    pub(crate) file: Vagrantfile,
    pub(crate) names: Vec<String>,
    provider: Option<String>,
}

pub(crate) struct Machine<'a> {
    pub(crate) project: &'a Project,
    pub(crate) name: String,
    pub(crate) config: vagrantfile::Machine,
    pub(crate) directory: PathBuf,
}

impl Project {
    pub(crate) fn load(provider: Option<&str>, reserves_stdout: bool) -> Result<Self> {
        let start = fs::canonicalize(std::env::var_os("VAGRANT_CWD").unwrap_or_else(|| ".".into()))
            .context("cannot open the working directory")?;
        let names = std::env::var("VAGRANT_VAGRANTFILE")
            .map_or(vec!["Vagrantfile".into(), "vagrantfile".into()], |name| vec![name]);
        let find =
            |root: &Path| names.iter().map(|name| root.join(name)).find(|path| path.is_file());
        let found = start.ancestors().find_map(|root| Some((root.to_owned(), find(root)?)));
        let (root, own) = found.context(
            "there is no Vagrantfile here or above: create one with `isopod devbox init`",
        )?;
        let home = std::env::var_os("VAGRANT_HOME")
            .map(PathBuf::from)
            .or_else(|| Some(std::env::home_dir()?.join(".vagrant.d")));
        let users = home.map(|home| home.join("Vagrantfile")).filter(|path| path.is_file());
        let files: Vec<_> = users.into_iter().chain([own]).collect();
        let file = Vagrantfile::load(
            &files,
            crate::WORDS.get().map_or(&[], Vec::as_slice),
            reserves_stdout,
        )?;
        let names = file.machine_names()?;
        let default =
            file.environment()?.into_iter().find(|(name, _)| name == "VAGRANT_DEFAULT_PROVIDER");
        let provider = provider.map(str::to_owned).or(default.map(|(_, value)| value));
        let data = root
            .join(std::env::var_os("VAGRANT_DOTFILE_PATH").unwrap_or_else(|| ".vagrant".into()));
        let runtime = isopod_base::user_places::runtime_directory()
            .join("devbox")
            .join(host::short_hash(&data.to_string_lossy()));
        Ok(Self { root, data, runtime, file, names, provider })
    }

    pub(crate) fn machine(&self, name: &str) -> Result<Machine<'_>> {
        ensure!(
            self.names.iter().any(|known| known == name),
            "no machine is named {name}: the Vagrantfile defines {}",
            self.names.join(", ")
        );
        let directory = |provider| self.data.join("machines").join(name).join(provider);
        let providers: &[&str] = match self.provider.as_deref() {
            _ if directory("docker").join("id").exists() => &["docker"],
            Some("docker") if !directory("qemu").join("id").exists() => &["docker"],
            Some("libvirt" | "qemu") => &["libvirt", "qemu", "virtualbox"],
            None | Some("virtualbox" | "docker") => &["virtualbox", "libvirt", "qemu"],
            Some(other) => {
                bail!("the provider {other} is not supported: use --provider qemu or docker")
            }
        };
        let mut config = self.file.machine(name, providers, None)?;
        if config.declared_providers.iter().any(|it| it == "docker")
            && config.vm.text("box").is_none()
        {
            config = self.file.machine(name, &["docker"], None)?;
        } else if config.vm.get("ignore_box_vagrantfile") != true
            && let Some(installed) = find_box(&config)?
            && let file = installed.directory.join("Vagrantfile")
            && file.exists()
        {
            config = self.file.machine(name, providers, Some(&file))?;
        }
        let directory = directory(if config.provider_name == "docker" { "docker" } else { "qemu" });
        Ok(Machine { project: self, name: name.to_owned(), config, directory })
    }

    /// Returns the named machines, or all of them. A name between slashes is a regular expression.
    pub(crate) fn select(&self, names: &[String]) -> Result<Vec<Machine<'_>>> {
        let mut selected: Vec<&String> = Vec::new();
        for name in if names.is_empty() { &self.names } else { names } {
            let matches = match name.strip_prefix('/').and_then(|rest| rest.strip_suffix('/')) {
                Some(pattern) => {
                    let pattern = regex_lite::Regex::new(pattern)
                        .with_context(|| format!("{name} is not a valid regular expression"))?;
                    self.names.iter().filter(|name| pattern.is_match(name)).collect()
                }
                None => vec![name],
            };
            ensure!(!matches.is_empty(), "{name} matches none of {}", self.names.join(", "));
            for name in matches {
                if !selected.contains(&name) {
                    selected.push(name);
                }
            }
        }
        selected.into_iter().map(|name| self.machine(name)).collect()
    }

    /// Returns the named machine, or else the only or primary one.
    pub(crate) fn single(&self, name: Option<&String>) -> Result<Machine<'_>> {
        let mut machines = self.select(name.map(std::slice::from_ref).unwrap_or_default())?;
        let is_only = machines.len() == 1;
        machines.retain(|machine| is_only || machine.config.primary);
        machines
            .into_iter()
            .next()
            .with_context(|| format!("name one of the machines: {}", self.names.join(", ")))
    }
}

pub(crate) fn find_box(config: &vagrantfile::Machine) -> Result<Option<boxes::InstalledBox>> {
    boxes::find(
        &config.vm.text("box").unwrap_or_default(),
        &config.vm.text("box_version").unwrap_or_default(),
    )
}

impl Machine<'_> {
    pub(crate) fn is_container(&self) -> bool {
        self.config.provider_name == "docker"
    }

    pub(crate) fn id(&self) -> Option<String> {
        fs::read_to_string(self.directory.join("id")).ok()
    }

    pub(crate) fn path(&self, path: &str) -> PathBuf {
        vagrantfile::host_path(&self.project.root, path)
    }

    pub(crate) fn say(&self, text: &str) {
        crate::ui::say(&self.name, text);
    }

    pub(crate) fn state(&self) -> &'static str {
        if self.is_container() {
            crate::container::state(&self.directory)
        } else {
            crate::qemu::state(&self.directory)
        }
    }

    /// Excludes other commands that change this machine, until the file is dropped.
    pub(crate) fn lock(&self) -> Result<File> {
        fs::create_dir_all(&self.directory)?;
        let lock = File::create(self.directory.with_extension("lock"))?;
        ensure!(
            lock.try_lock().is_ok(),
            "another command is working on this machine: wait for it to end"
        );
        Ok(lock)
    }

    /// Returns this machine's entry in the index that `global-status` reads.
    pub(crate) fn index_entry(&self) -> Result<PathBuf> {
        Ok(host::home()?.join("machines").join(host::short_hash(&self.directory.to_string_lossy())))
    }

    pub(crate) fn validate(&self) -> Result<()> {
        let problems = self.config.problems(&self.project.root);
        ensure!(
            problems.is_empty(),
            "the configuration of {} has errors:\n* {}",
            self.name,
            problems.join("\n* ")
        );
        Ok(())
    }
}
