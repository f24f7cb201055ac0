//! `init` and `get`.

use std::collections::BTreeMap;
use std::path::Path;

use isopod_infra_config::{Config, Constraints, Module};
use isopod_infra_install::{
    CliConfig, InstalledModules, LOCK_FILE, LockFile, Locked, ModuleInstaller, ProviderInstaller,
    counterpart, current_source,
};
use isopod_infra_language::Diagnostic;
use isopod_infra_model::{ProviderSource, State};

use crate::providers::reattached;
use crate::{Outcome, Session, backend, fail, generate, test};

/// Runs `init`: prepares the backend, then installs modules and providers.
pub(crate) fn init(mut session: Session) -> Outcome {
    if let Some(source) = session.option("from-module") {
        copy_module(&session, source)?;
    }

    let root = session.root()?;
    let flags = &session.flags;
    let ui = &session.ui;
    let mut settings = CliConfig::load()?;
    if root.sources.is_empty() {
        ui.line(
            "Initialized in an empty directory!\n\nThe directory has no configuration files. \
             Create a file that ends in .tf to begin.",
        );
        return Ok(0);
    }

    // The state is needed because its objects may require providers that the configuration does
    // not.
    let mut state = State::default();
    if !flags.off("backend") && !flags.off("cloud") {
        ui.line("\nInitializing the backend...");
        backend::initialize(&session, &root)?;
        state = session.read_state(&root)?;
    }

    let config = if flags.off("get") {
        session.load(root, &InstalledModules::read(&session.data_directory))?
    } else {
        if !root.calls.is_empty() {
            ui.line("Initializing modules...");
        }
        install_modules(&session, root, &settings, flags.on("upgrade"))?
    };

    if !flags.list("plugin-dir").is_empty() {
        settings.use_only(flags.list("plugin-dir"));
    }
    ui.line("\nInitializing provider plugins...");
    install_providers(&session, &config, &state, &settings)?;

    ui.line(&format!(
        "\nOpenTofu has been successfully initialized!\n\nRun \"{} plan\" to see the changes that \
         the configuration calls for. Run init\nagain whenever you change modules, providers or \
         the backend.",
        session.program
    ));
    Ok(0)
}

/// Copies the module of `-from-module` into the working directory.
fn copy_module(session: &Session, source: &str) -> Outcome<()> {
    if !isopod_infra_config::read_directory(".")?.is_empty() {
        return fail(
            "Can't populate non-empty directory",
            "-from-module needs a directory without configuration files.",
        );
    }

    let settings = CliConfig::load()?;
    let say = |text: &str| session.ui.line(text);
    let copied = ModuleInstaller::new(&settings, &session.data_directory, true, &say)
        .copy_module(source, Path::new("."));
    Ok(copied.map_err(|why| {
        Diagnostic::error("Failed to copy the module", format!("{}.", isopod_base::chain(&why)))
    })?)
}

/// Returns the lock entry that a provider continues: its own, or an unused one of its counterpart.
pub(crate) fn inherited_entry(
    lock: &LockFile,
    source: &ProviderSource,
    required: &BTreeMap<ProviderSource, Constraints>,
) -> Option<Locked> {
    if let Some(own) = lock.providers.get(source) {
        return Some(own.clone());
    }
    let other = counterpart(source).filter(|other| !required.contains_key(other))?;
    let mut entry = lock.providers.get(&other)?.clone();

    // An address that names its host gets that registry's build of the same version.
    let [host, ..] = source.parts();
    if host != ProviderSource::DEFAULT_HOST {
        entry.host = host.into();
        entry.hashes.clear();
    }
    Some(entry)
}

/// Runs `get`, which installs only modules.
pub(crate) fn get(mut session: Session) -> Outcome {
    let root = session.root()?;
    install_modules(&session, root, &CliConfig::load()?, session.flags.on("update")).map(|_| 0)
}

/// Installs the modules of the configuration and its tests, and returns the loaded configuration.
fn install_modules(
    session: &Session,
    root: Module,
    settings: &CliConfig,
    upgrade: bool,
) -> Outcome<Config> {
    let say = |text: &str| session.ui.line(text);
    let installer = ModuleInstaller::new(settings, &session.data_directory, upgrade, &say);
    let config = session.load(root, &installer);
    let helpers = test::install_helpers(session, &installer);

    // The modules that were installed are recorded even if another has failed.
    installer.finish()?;
    config.and_then(|config| helpers.map(|()| config))
}

/// Installs the providers that the configuration, the state and the tests need, and updates the
/// lock file.
fn install_providers(
    session: &Session,
    config: &Config,
    state: &State,
    settings: &CliConfig,
) -> Outcome<()> {
    let mut required = config.providers()?;
    let stored = state.objects.values().map(|object| &object.provider.source);
    let stored: Vec<_> = stored
        .map(|source| current_source(source, |source| required.contains_key(source)))
        .collect();
    let imported = generate::import_providers(&config.module)?;
    for source in stored.into_iter().chain(imported).chain(test::helper_providers(session)) {
        required.entry(source).or_default();
    }

    let say = |text: &str| session.ui.line(text);
    let installer = ProviderInstaller::new(settings, &session.data_directory, &say);
    let old = LockFile::read()?;
    let mut new = LockFile::default();
    let mut errors = Vec::new();
    for (source, constraints) in &required {
        // A lock file that may not change is used as it is, whichever public host it names.
        let locked = match session.option("lockfile") {
            Some(_) => old.entry(source).cloned(),
            None => inherited_entry(&old, source, &required),
        };

        if source.is_builtin() {
            say(&format!("- {source} is built in"));
        } else if settings.dev_override(source).is_some() || reattached(source)?.is_some() {
            say(&format!("- {} comes from a development override", source.short()));
            locked.into_iter().for_each(|locked| new.insert(locked, source));
        } else {
            let install = |locked: Option<&Locked>| {
                installer.install(source, constraints, locked, session.flags.on("upgrade"))
            };
            // A mirror that an earlier release made has the package only under the entry's old host.
            let outcome = install(locked.as_ref()).or_else(|error| {
                let unmoved = old.entry(source).filter(|entry| {
                    locked.as_ref().is_some_and(|locked| locked.host != entry.host)
                });
                unmoved.and_then(|entry| install(Some(entry)).ok()).ok_or(error)
            });
            match outcome {
                Ok(locked) => new.insert(locked, source),
                Err(error) => errors.push(error),
            }
        }
    }

    session.ui.check(errors)?;

    // A read-only lock file may list more providers and hashes than are needed.
    let is_covered = new.providers.iter().all(|(source, locked)| {
        old.providers.get(source).is_some_and(|known| {
            known.version == locked.version && known.hashes.is_superset(&locked.hashes)
        })
    });
    match session.flags.text("lockfile").as_str() {
        "" | "readonly" if new == old => {}
        "" => {
            new.write()?;
            say(&format!(
                "\nThe provider selections are recorded in {LOCK_FILE}. Keep this file \
                 in\nversion control, so that init makes the same selections everywhere."
            ));
        }
        "readonly" if is_covered => {}
        "readonly" => {
            return fail(
                "Provider dependency changes detected",
                "The lock file would have to change, but -lockfile=readonly is set.",
            );
        }
        _ => return fail("Invalid -lockfile option", "The only mode is \"readonly\"."),
    }
    Ok(())
}
