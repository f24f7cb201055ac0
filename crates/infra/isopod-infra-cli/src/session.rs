//! The working directory and the options of one command.

use std::path::{Path, PathBuf};
use std::time::Instant;

use isopod_command::Parsed;
use isopod_infra_backend::{DEFAULT_WORKSPACE, Encryption, Storage, Store};
use isopod_infra_builtin::InterruptibleProvisioners;
use isopod_infra_config::{Config, Loader, Module, StaticScope, read_directory};
use isopod_infra_engine::Context;
use isopod_infra_install::InstalledModules;
use isopod_infra_language::{Diagnostic, Result, Scope, Source, parse_file};
use isopod_infra_model::{Providers, State};
use isopod_infra_values::Value;

use crate::backend_record::Choice;
use crate::providers::Installed;
use crate::ui::Ui;
use crate::variables::Inputs;
use crate::{INTERRUPTED, Outcome, backend, fail};

pub(crate) struct Session {
    pub program: String,
    pub flags: Parsed,
    pub ui: Ui,
    pub data_directory: PathBuf,
    pub workspace: String,
    pub inputs: Inputs,
    /// The backend of the saved plan that is applied, for a directory in which `init` recorded none.
    pub planned_backend: Option<Choice>,
    /// The `-var` and `-var-file` flags with their values, in order, because the later one wins.
    assignments: Vec<(&'static str, String)>,
}

fn file_backend(path: &str) -> Result<Box<dyn Storage>> {
    isopod_infra_backend::open("local", &Value::object([("path", path.into())]))
}

impl Session {
    pub(crate) fn new(program: &str, flags: Parsed, words: &[String]) -> Self {
        let mut lists = ["var", "var-file"].map(|name| (name, flags.list(name).iter()));
        let assignments = words
            .iter()
            .filter_map(|word| {
                let flag = word.strip_prefix('-')?.trim_start_matches('-').split('=').next()?;
                let (name, values) = lists.iter_mut().find(|(name, _)| *name == flag)?;
                Some((*name, values.next()?.clone()))
            })
            .collect();
        let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let data_directory =
            PathBuf::from(variable("TF_DATA_DIR").unwrap_or_else(|| ".terraform".into()));
        let selected = variable("TF_WORKSPACE")
            .or_else(|| std::fs::read_to_string(data_directory.join("environment")).ok());
        let workspace = selected
            .map(|name| name.trim().to_owned())
            .filter(|name| !name.is_empty())
            .unwrap_or_else(|| DEFAULT_WORKSPACE.into());
        Self {
            program: program.into(),
            ui: Ui::new(&flags, &data_directory),
            flags,
            data_directory,
            workspace,
            inputs: Inputs::default(),
            planned_backend: None,
            assignments,
        }
    }

    /// Returns the value of a flag, unless it is absent or empty.
    pub(crate) fn option(&self, name: &str) -> Option<&str> {
        self.flags.get(name).filter(|value| !value.is_empty())
    }

    pub(crate) fn collect_inputs(&mut self) -> Outcome<()> {
        Inputs::collect(&self.assignments).map(|inputs| self.inputs = inputs)
    }

    /// Reads the root module and the values given for its variables.
    pub(crate) fn root(&mut self) -> Outcome<Module> {
        self.root_in(".")
    }

    pub(crate) fn root_in(&mut self, directory: &str) -> Outcome<Module> {
        crate::workspace::check_name(&self.workspace)?;
        self.collect_inputs()?;
        Module::parse(directory, &read_directory(directory)?)
    }

    pub(crate) fn load(&self, root: Module, loader: &dyn Loader) -> Outcome<Config> {
        Config::load(root, loader, &self.workspace, &|variable| self.inputs.value(variable))
    }

    pub(crate) fn config(&mut self) -> Outcome<Config> {
        let root = self.root()?;
        self.load(root, &InstalledModules::read(&self.data_directory))
    }

    /// Evaluates something that may use only the variables and local values of the root module.
    pub(crate) fn statically<T>(
        &self,
        root: &Module,
        evaluate: impl FnOnce(&dyn Scope) -> Result<T>,
    ) -> Result<T> {
        evaluate(&StaticScope::new(root, &self.workspace, &|variable| self.inputs.value(variable)))
    }

    /// Reads the `encryption` block, followed by `TF_ENCRYPTION`, whose blocks take precedence.
    pub(crate) fn encryption(&self, root: &Module, target: &str) -> Result<Encryption> {
        let text = std::env::var("TF_ENCRYPTION").unwrap_or_default();
        let extra = parse_file(&Source::new(
            if text.trim_start().starts_with('{') { "TF_ENCRYPTION.json" } else { "TF_ENCRYPTION" },
            text,
        ))?;
        let bodies: Vec<_> = root.encryption.iter().cloned().chain([extra]).collect();
        self.statically(root, |scope| Encryption::from_blocks(&bodies, target, scope))
    }

    pub(crate) fn store_in(
        &self,
        backend: Box<dyn Storage>,
        workspace: &str,
        root: &Module,
    ) -> Result<Store> {
        Ok(Store::new(backend, workspace, &self.data_directory, self.encryption(root, "state")?))
    }

    /// Returns the store of a state file that the command line names. Its history is kept apart.
    pub(crate) fn file_store(&self, path: &str, root: &Module) -> Result<Store> {
        Ok(Store::new(
            file_backend(path)?,
            DEFAULT_WORKSPACE,
            &self.data_directory.join("files"),
            self.encryption(root, "state")?,
        ))
    }

    /// Returns the store of the current workspace. `-state` and `-state-out` count only if it is local.
    pub(crate) fn store(&self, root: &Module) -> Outcome<Store> {
        let input = self.option("state");
        let output = self.option("state-out");
        let is_remote = root.backend.as_ref().is_some_and(|block| &*block.labels[0] != "local");
        if is_remote && input.or(output).is_some() {
            self.ui.warn_on_stderr(&Diagnostic::warning(
                "State file options are ignored",
                "-state and -state-out apply only to the local backend. The configured backend is used.",
            ));
        }

        let mut store = self.store_or_file(input.filter(|_| !is_remote), root)?;
        if let Some(path) = output.filter(|_| !is_remote && output != input)
            && let Some(source) = store.backend.local_path(if input.is_some() {
                DEFAULT_WORKSPACE
            } else {
                &self.workspace
            })
        {
            store = self.store_or_file(Some(path), root)?;
            store.read_from(file_backend(&source.to_string_lossy())?);
        }
        Ok(store)
    }

    /// Returns the store of a state file whatever the backend is, or else that of the workspace.
    pub(crate) fn store_or_file(&self, file: Option<&str>, root: &Module) -> Outcome<Store> {
        let mut store = match file {
            Some(path) => self.file_store(path, root)?,
            None => {
                let backend = backend::for_workspace(self, root, &self.workspace)?;
                self.store_in(backend, &self.workspace, root)?
            }
        };
        self.choose_backup(&mut store, "backup");
        store.save_promptly_after(&INTERRUPTED);
        store.fall_back_to("errored.tfstate".into());
        Ok(store)
    }

    pub(crate) fn choose_backup(&self, store: &mut Store, flag: &str) {
        if let Some(path) = self.option(flag) {
            store.backup = (path != "-").then(|| Path::new(".").join(path));
        }
    }

    /// Locks a store, unless `-lock=false`, and loads its state.
    pub(crate) fn lock_and_load(&self, store: &mut Store, operation: &str) -> Outcome<State> {
        crate::handle_interrupts(crate::FirstSignal::Stops);
        let timeout = self
            .flags
            .get("lock-timeout")
            .filter(|text| !text.is_empty())
            .map(isopod_base::units::parse_duration)
            .transpose()
            .map_err(|error| Diagnostic::error("Invalid -lock-timeout", error.to_string()))?;
        let started = Instant::now();
        if !self.flags.off("lock") {
            store.lock(operation, &|| {
                started.elapsed() < timeout.unwrap_or_default()
                    && !INTERRUPTED.load(std::sync::atomic::Ordering::Relaxed)
            })?;
        }
        let (state, warnings) = store.load()?;
        self.ui.check(warnings).map(|()| state)
    }

    /// Loads the state without locking it. Warnings stay off standard output, which carries data.
    pub(crate) fn read_state(&self, root: &Module) -> Outcome<State> {
        let (state, warnings) = self.store(root)?.load()?;
        warnings.iter().for_each(|warning| self.ui.warn_on_stderr(warning));
        Ok(state)
    }

    pub(crate) fn providers(&self, config: &Config) -> Outcome<Installed> {
        Ok(Installed::new(
            &self.data_directory,
            config,
            self.encryption(&config.module, "remote_state_data_sources"),
        )?)
    }

    /// Runs an operation of the engine.
    pub(crate) fn with_engine<T>(
        &self,
        config: &Config,
        providers: &dyn Providers,
        operation: impl FnOnce(&Context<'_>) -> T,
    ) -> Outcome<T> {
        let Ok(parallelism @ 1..) = self
            .flags
            .get("parallelism")
            .filter(|text| !text.is_empty())
            .map_or(Ok(10), str::parse::<usize>)
        else {
            return fail(
                "Invalid parallelism value",
                "The parallelism must be a positive whole number.",
            );
        };
        let progress = |id: &_, event: isopod_infra_engine::Event<'_>| self.ui.progress(id, event);
        let context = Context {
            config,
            providers,
            provisioners: &InterruptibleProvisioners(&INTERRUPTED),
            shows_sensitive: self.flags.on("show-sensitive"),
            progress: &progress,
            workspace: &self.workspace,
            parallelism: parallelism.min(256),
            interrupted: &INTERRUPTED,
        };
        Ok(self.ui.with_heartbeat(|| operation(&context)))
    }
}
