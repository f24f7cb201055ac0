//! Sends a checkout's files, for a server to load and release them.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use isopod_app_api::App;
use isopod_app_api::upload::Up;
use isopod_app_checkout::{Loaded, Parcel};
use isopod_app_client::Client;
use isopod_base::units::human_size;
use isopod_command::output::stderr;
use isopod_command::{Flag, Parsed, boolean, text};
use isopod_compose::Project;
use isopod_compose_files::{ProjectLookup, find_project};

use crate::console::progress;
use crate::flags::{lookup, parse_scale, wait_timeout_s};
use crate::named_files::{self, Recalled};
use crate::project::Selection;
use crate::{Backend, Site, first_up};

/// The flags that concern the server.
pub static FLAGS: &[Flag] = &[
    text("acme-email", ' ', "Contact address of the ACME account"),
    text(
        "acme-server",
        ' ',
        "CA to get certificates from, accepting its terms: letsencrypt, letsencrypt-staging or a URL",
    ),
    boolean("existing", ' ', "Fail unless the application is deployed there already"),
];

/// A project whose files have been read.
pub struct Shipment {
    /// The project, without the values that its server stores.
    pub project: Project,
    /// The terms of its release.
    pub terms: Up,
    /// Whether the application has had no release yet.
    pub is_first: bool,
    parcel: Parcel,
}

impl Shipment {
    /// Reads the project that the command line selects.
    pub async fn read(site: &Site<'_, impl Backend>, selection: Selection) -> Result<Self> {
        let terms = terms(site.flags)?;
        // The server makes these before it loads the project. It also reports an invalid list.
        let passwords = selection.project.as_ref().and_then(|it| it.generated_variables().ok());
        let app = site.app().await?;
        let is_first = app.as_ref().is_none_or(|app| first_up::is_first(&app.releases));
        let lookup = lookup_with_last_files(site.flags, app, selection)?;
        let loaded = load(site, &lookup, &passwords.unwrap_or_default()).await?;

        // The server cannot tell an empty submodule from any other directory.
        let builds = !terms.no_build && terms.promotion.is_none();
        isopod_app_checkout::Provenance::Checkout.check_fetched(&loaded.project, builds)?;
        isopod_app_checkout::Provenance::Checkout.check_copies(&loaded.project)?;
        let parcel = Parcel::of(&loaded)?;
        let terms = Up {
            source: parcel.source.clone(),
            project: parcel.choice.clone(),
            origin: parcel.origin.clone(),
            services: loaded.services,
            ..terms
        };
        Ok(Self { project: loaded.project, terms, is_first, parcel })
    }

    /// Sends the files that the server lacks, and returns the terms.
    pub async fn send(self, site: &Site<'_, impl Backend>, api: &Client<'_>) -> Result<Up> {
        let content = |digest: &str| Ok(self.parcel.content(digest)?);
        let sent_bytes = api.upload(&site.name, &self.terms.source, content).await?;
        if sent_bytes > 0 && progress(site.flags) != Some("quiet") {
            writeln!(stderr(), "Sent {}", human_size(sent_bytes as u64))?;
        }
        Ok(self.terms)
    }
}

/// Returns the choices of the command line, with the files that the last deployment has named.
fn lookup_with_last_files(
    flags: &Parsed,
    app: Option<App>,
    selection: Selection,
) -> Result<ProjectLookup> {
    let mut lookup = lookup(flags, &flags.operands);
    lookup.name = Some(selection.name);
    let (Some(app), Some(project)) = (app, selection.project) else {
        return Ok(lookup);
    };

    for recalled in named_files::recall(flags, &app.named_files, &project.directory)? {
        match recalled {
            Recalled::File(path) => lookup.files.push(path.display().to_string()),
            Recalled::EnvFile(path) => lookup.env_files.push(path.display().to_string()),
        }
        // With `-f`, a directory among the operands would be taken for a service.
        lookup.operands.clone_from(&selection.services);
        lookup.project_directory = Some(project.directory.display().to_string());
    }
    Ok(lookup)
}

/// Loads the project. The names of the stored variables cost a round trip, so they come second.
async fn load(
    site: &Site<'_, impl Backend>,
    lookup: &ProjectLookup,
    passwords: &[String],
) -> Result<Loaded> {
    let loaded = match Loaded::new(lookup, passwords) {
        Ok(loaded) => loaded,
        Err(_) => {
            // A recalled file may list further passwords. The next load reports a fault of the files.
            let unresolved =
                find_project(&ProjectLookup { no_interpolate: true, ..lookup.clone() });
            let listed = unresolved.ok().and_then(|it| it.project.generated_variables().ok());
            let stored = site.variable_names().await?;
            Loaded::new(lookup, &[passwords, &listed.unwrap_or_default(), &stored].concat())?
        }
    };

    for path in loaded.variable_optional_files() {
        let is_used = |name: &String| {
            path.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').any(|word| word == name)
        };
        if let Some(name) = site.variable_names().await?.into_iter().find(is_used) {
            bail!(
                "the stored variable {name} chooses the optional file {path}, so it cannot be sent: name the file"
            );
        }
    }
    Ok(loaded)
}

/// Returns the terms that do not depend on the files.
fn terms(flags: &Parsed) -> Result<Up> {
    for flag in ["all-resources", "compatibility"] {
        ensure!(
            !flags.on(flag),
            "--{flag} is for Compose on your own machine, and not for a release"
        );
    }

    let text = |name: &str| flags.get(name).map(str::to_owned);
    let switch = |name: &str| flags.given(name).then(|| flags.on(name));
    let is_quiet = progress(flags) == Some("quiet");
    Ok(Up {
        scale: flags.list("scale").iter().map(|it| parse_scale(it)).collect::<Result<_>>()?,
        detach: (flags.on("detach") || flags.off("wait")) && !flags.on("wait"),
        wait_timeout_s: wait_timeout_s(flags),
        stop_timeout_s: flags.int("timeout"),
        build: switch("build"),
        no_build: flags.on("no-build"),
        pull: text("pull"),
        quiet_build: is_quiet || flags.on("quiet-build"),
        quiet_pull: is_quiet || flags.on("quiet-pull"),
        force_recreate: flags.on("force-recreate"),
        always_recreate_deps: flags.on("always-recreate-deps"),
        no_recreate: flags.on("no-recreate"),
        renew_anon_volumes: flags.on("renew-anon-volumes"),
        no_deps: flags.on("no-deps"),
        remove_orphans: switch("remove-orphans"),
        backup: flags.on("backup"),
        rehearse: switch("rehearse"),
        acme_server: text("acme-server"),
        acme_email: text("acme-email"),
        leave_data: flags.on("yes"),
        registry: text("registry"),
        storage_class: text("storage-class"),
        volume_size: text("volume-size"),
        ..Up::default()
    })
}
