//! `init` and `get`.

use isopod_infra_config::{Config, Module};
use isopod_infra_install::{
    CliConfig, InstalledModules, LOCK_FILE, LockFile, ModuleInstaller, ProviderInstaller,
};
use isopod_infra_model::State;

use crate::{Outcome, Session, backend, fail, test};

pub(crate) fn init(mut session: Session) -> Outcome {
    let root = session.root()?;
    let (flags, ui, mut settings) = (&session.flags, &session.ui, CliConfig::load()?);
    if root.sources.is_empty() {
        ui.line(
            "Initialized in an empty directory!\n\nThe directory has no configuration files. \
             Create a file that ends in .tf to begin.",
        );
        return Ok(0);
    }
    let mut state = State::default();
    if !flags.off("backend") {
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

pub(crate) fn get(mut session: Session) -> Outcome {
    let root = session.root()?;
    install_modules(&session, root, &CliConfig::load()?, session.flags.on("update")).map(|_| 0)
}

fn install_modules(
    session: &Session,
    root: Module,
    settings: &CliConfig,
    upgrade: bool,
) -> Outcome<Config> {
    let say = |text: &str| session.ui.line(text);
    let installer = ModuleInstaller::new(settings, &session.data_directory, upgrade, &say);
    let config = session.load(root, &installer);
    installer.finish()?;
    config
}

fn install_providers(
    session: &Session,
    config: &Config,
    state: &State,
    settings: &CliConfig,
) -> Outcome<()> {
    let mut required = config.providers()?;
    for source in state
        .objects
        .values()
        .map(|object| object.provider.source.clone())
        .chain(test::helper_providers(session))
    {
        required.entry(source).or_default();
    }
    let say = |text: &str| session.ui.line(text);
    let (installer, old) =
        (ProviderInstaller::new(settings, &session.data_directory, &say), LockFile::read()?);
    let (mut new, mut errors) = (LockFile::default(), Vec::new());
    for (source, constraints) in &required {
        if source.is_builtin() {
            say(&format!("- {source} is built in"));
        } else if settings.dev_overrides.contains_key(source) {
            say(&format!("- {} comes from a development override", source.short()));
            new.providers
                .extend(old.providers.get(source).map(|locked| (source.clone(), locked.clone())));
        } else {
            match installer.install(
                source,
                constraints,
                old.providers.get(source),
                session.flags.on("upgrade"),
            ) {
                Ok(locked) => drop(new.providers.insert(source.clone(), locked)),
                Err(error) => errors.push(error),
            }
        }
    }
    session.ui.check(errors)?;
    match session.flags.text("lockfile").as_str() {
        "" | "readonly" if new == old => {}
        "" => {
            new.write()?;
            say(&format!(
                "\nThe provider selections are recorded in {LOCK_FILE}. Keep this file \
                 in\nversion control, so that init makes the same selections everywhere."
            ));
        }
        "readonly"
            if new.providers.iter().all(|(source, locked)| {
                old.providers.get(source).is_some_and(|known| {
                    known.version == locked.version && known.hashes.is_superset(&locked.hashes)
                })
            }) => {}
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
