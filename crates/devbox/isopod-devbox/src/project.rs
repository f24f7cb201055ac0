//! A project: its Vagrantfiles, its machines and their directories.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_vagrantfile::{self as vagrantfile, Vagrantfile};

use crate::storage::{self, Owner};
use crate::{boxes, host, qemu, ui};

/// The file in a machine's directory that names the provider that its first `up` asked for.
pub(crate) const PROVIDER_FILE: &str = "provider";

pub(crate) struct Project {
    pub(crate) root: PathBuf,
    pub(crate) data: PathBuf,
    pub(crate) file: Vagrantfile,
    pub(crate) names: Vec<String>,
    pub(crate) provider: Option<String>,
}

pub(crate) struct Machine<'a> {
    pub(crate) project: &'a Project,
    pub(crate) name: String,
    pub(crate) config: vagrantfile::Machine,
    /// The disks and state: see [`storage`].
    pub(crate) directory: PathBuf,
    /// The directory in `.vagrant`, which is also `directory` for a container.
    pub(crate) local: PathBuf,
    /// The files of the box that the machine was or will be created from.
    pub(crate) box_directory: Option<PathBuf>,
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
        let users =
            host::vagrant_home().map(|home| home.join("Vagrantfile")).filter(|path| path.is_file());
        let files: Vec<_> = users.into_iter().chain([own]).collect();

        let command_line = crate::CommandLine::current();
        let options = command_line.file_options.as_slice();
        let argv = [options, command_line.words.as_slice()].concat();
        let file = Vagrantfile::load(&files, &argv, reserves_stdout)?;
        let names = file.machine_names()?;
        if let Some(option) = options.first() {
            ensure!(
                file.arguments()? != argv,
                "unknown option {option}: the Vagrantfile does not take it from ARGV"
            );
        }

        let default =
            file.environment()?.into_iter().find(|(name, _)| name == "VAGRANT_DEFAULT_PROVIDER");
        let provider = provider.map(str::to_owned).or(default.map(|(_, value)| value));
        let data = root
            .join(std::env::var_os("VAGRANT_DOTFILE_PATH").unwrap_or_else(|| ".vagrant".into()));
        Ok(Self { root, data, file, names, provider })
    }

    /// Returns the directory of sockets, whose paths must be short. Machines that run keep theirs
    /// when the project moves, and the others must join their switch.
    pub(crate) fn runtime(&self) -> Result<PathBuf> {
        for name in &self.names {
            let directory =
                storage::locate(&Owner::new(name, &self.root, &self.local(name, "qemu")))?;
            if qemu::is_alive(&directory)
                && let Some(runtime) = qemu::monitor_path(&directory)?.parent()
            {
                return Ok(runtime.to_owned());
            }
        }
        let project = format!("{} {}", self.data.display(), storage::identity(&self.root));
        Ok(isopod_base::user_places::runtime_directory()
            .join("devbox")
            .join(host::short_hash(&project)))
    }

    fn local(&self, name: &str, provider: &str) -> PathBuf {
        self.data.join("machines").join(name).join(provider)
    }

    pub(crate) fn machine(&self, name: &str) -> Result<Machine<'_>> {
        ensure!(
            self.names.iter().any(|known| known == name),
            "no machine is named {name}: the Vagrantfile defines {}",
            self.names.join(", ")
        );
        let local = self.local(name, "qemu");
        let directory = storage::locate(&Owner::new(name, &self.root, &local))?;
        let is_created = directory.join("id").exists();

        let recorded =
            fs::read_to_string(directory.join(PROVIDER_FILE)).ok().filter(|_| is_created);
        let providers: &[&str] = match recorded.as_deref().or(self.provider.as_deref()) {
            _ if self.local(name, "docker").join("id").exists() => &["docker"],
            Some("docker") if !is_created => &["docker"],
            Some("libvirt" | "qemu") => &["libvirt", "qemu", "virtualbox"],
            None | Some("virtualbox" | "docker") => &["virtualbox", "libvirt", "qemu"],
            Some(other) => {
                bail!("the provider {other} is not supported: use --provider qemu or docker")
            }
        };
        let mut config = self.file.machine(name, providers, None)?;
        let has_docker_block =
            config.declared_providers.iter().any(|provider| provider == "docker");
        if has_docker_block && config.vm.text("box").is_none() && !is_created {
            config = self.file.machine(name, &["docker"], None)?;
        }

        let installed = find_box(&config)?.map(|installed| installed.directory);
        let own = directory.join("box");
        // In the project, a machine has only the top-level files of its box.
        let is_same_box = |installed: &PathBuf| {
            let read = |directory: &Path| fs::read(directory.join("Vagrantfile")).ok();
            directory == local && read(installed) == read(&own)
        };
        let box_directory =
            if is_created { installed.filter(is_same_box).or(Some(own)) } else { installed };
        if config.vm.get("ignore_box_vagrantfile") != true
            && let Some(file) =
                box_directory.as_ref().map(|directory| directory.join("Vagrantfile"))
            && file.exists()
        {
            match self.file.machine(name, providers, Some(&file)) {
                Ok(merged) => config = merged,
                // The file may load one that went with the box, before the machine was migrated.
                Err(error) if is_created => {
                    ui::warn(&format!("==> {name}: The box's settings do not apply: {error}"));
                }
                Err(error) => return Err(error.into()),
            }
        }
        ui::hide(config.secrets());

        let mut machine = Machine {
            project: self,
            name: name.to_owned(),
            config,
            directory,
            local,
            box_directory,
        };
        if machine.is_container() {
            machine.local = self.local(name, "docker");
            machine.directory = machine.local.clone();
        }
        Ok(machine)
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

/// Returns those of the machines that are running.
pub(crate) fn running<'m, 'p>(machines: &'m [Machine<'p>]) -> Result<Vec<&'m Machine<'p>>> {
    let mut running = Vec::new();
    for machine in machines {
        running.extend(machine.is_running()?.then_some(machine));
    }
    Ok(running)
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

    pub(crate) fn state(&self) -> Result<&'static str> {
        if self.is_container() {
            crate::container::state(&self.directory)
        } else {
            Ok(crate::qemu::state(&self.directory))
        }
    }

    pub(crate) fn is_running(&self) -> Result<bool> {
        Ok(self.state()? == "running")
    }

    /// Returns the provider that runs the machine, whichever one's settings it reads.
    pub(crate) fn provider(&self) -> &'static str {
        if self.is_container() { "docker" } else { "qemu" }
    }

    /// Excludes other commands that change this machine, until the file is dropped.
    pub(crate) fn lock(&self) -> Result<File> {
        fs::create_dir_all(&self.local)?;
        let lock = File::create(self.local.with_extension("lock"))?;
        ensure!(
            lock.try_lock().is_ok(),
            "another command is working on this machine: wait for it to end"
        );
        Ok(lock)
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner::new(&self.name, &self.project.root, &self.local)
    }

    /// Returns the entry that shows `global-status` a machine whose state is in its project.
    pub(crate) fn index_entry(&self) -> Result<PathBuf> {
        Ok(host::home()?.join("machines").join(host::short_hash(&self.local.to_string_lossy())))
    }

    pub(crate) fn validate(&self) -> Result<()> {
        self.refuse(
            [self.config.problems(&self.project.root), self.config.provider_problems()].concat(),
        )
    }

    /// Validates all but the host's files, which an earlier machine or a trigger may yet write.
    pub(crate) fn validate_settings(&self) -> Result<()> {
        self.refuse([self.config.setting_problems(), self.config.provider_problems()].concat())
    }

    pub(crate) fn refuse(&self, problems: Vec<String>) -> Result<()> {
        ensure!(
            problems.is_empty(),
            "the configuration of {} has errors:\n* {}",
            self.name,
            problems.join("\n* ")
        );
        Ok(())
    }
}
