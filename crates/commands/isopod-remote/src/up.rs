//! `up`: sends the files that the server lacks, and follows its build and its release.

use std::io::Write;

use anyhow::{Result, bail, ensure};
use isopod_app_api::Change;
use isopod_app_api::upload::Up;
use isopod_app_checkout::{Loaded, Parcel};
use isopod_app_commands::Site;
use isopod_app_commands::console::progress;
use isopod_app_commands::flags::{
    ACCEPT, BACKUP, CLUSTER_UP, CLUSTER_WITH_SHORT_FORMS, CREATE_FLAGS, DRY_RUN, IMAGE_FLAGS,
    NO_DEPS, ORPHANS, PROJECT_WITH_SHORT_FORMS, REHEARSE, TIMEOUT, WAITING, lookup, parse_scale,
    wait_timeout_s,
};
use isopod_app_commands::named_files::{self, Recalled};
use isopod_app_commands::passwords::Wanted;
use isopod_base::units::human_size;
use isopod_command::output::stderr;
use isopod_command::{Flag, Operands, Parsed, boolean, text};
use isopod_compose_files::ProjectLookup;

use crate::commands::{Command, Host};
use crate::project::{Selection, select};
use crate::server::Api;

static FLAGS: &[Flag] = &[
    text("acme-email", ' ', "Contact address of the ACME account"),
    text(
        "acme-server",
        ' ',
        "CA to get certificates from, accepting its terms: letsencrypt, letsencrypt-staging or a URL",
    ),
    boolean("detach", 'd', "Do not check the services, unless --wait is given too"),
    boolean("existing", ' ', "Fail unless the application is deployed there already"),
];

pub(crate) static UP: Command = Command {
    names: &["up", "compose up"],
    usage: "[OPTIONS] [DIR] [SERVICE...]",
    summary: "Deploy a project; a release that fails is undone",
    details: "Sends the compose files, the build contexts and the read-only mounts, without what the \
              server has already. The server builds, releases and checks, and goes on if this command \
              is interrupted.",
    examples: &[
        ("up --host ssh://me@server", "Deploy the project in this directory"),
        ("up --dry-run", "Print the plan, and what it would lose"),
    ],
    flags: &[
        FLAGS,
        NO_DEPS,
        WAITING,
        CREATE_FLAGS,
        IMAGE_FLAGS,
        ORPHANS,
        TIMEOUT,
        PROJECT_WITH_SHORT_FORMS,
        DRY_RUN,
        BACKUP,
        REHEARSE,
        ACCEPT,
        CLUSTER_WITH_SHORT_FORMS,
        CLUSTER_UP,
    ],
    operands: Operands::AtLeast(0),
    run: |host, flags| Box::pin(run(host, flags)),
    ..Command::DEFAULT
};

async fn run(host: Host, flags: Parsed) -> Result<i32> {
    for flag in ["all-resources", "compatibility"] {
        ensure!(
            !flags.on(flag),
            "--{flag} is for Compose on your own machine, and not for a release"
        );
    }
    ensure!(
        !flags.list("file").contains(&"-".to_owned()),
        "standard input cannot be sent: name a file"
    );
    let terms = terms(&flags)?;

    let selection = select(&flags, &flags.operands)?;
    let site = Site::new(Api::new(host, &flags)?, &flags, &selection.name);
    let lookup = lookup_with_last_files(&site, selection).await?;
    if let Some(wanted) = Wanted::of(&lookup, None) {
        wanted.generate(&site).await?;
    }
    let loaded = load(&site, &lookup).await?;
    let parcel = Parcel::of(&loaded)?;

    let api = &site.backend;
    let upload =
        api.client.upload(&site.name, &parcel.source, |digest| Ok(parcel.content(digest)?));
    let sent_bytes = api.explain(upload.await)?;
    if sent_bytes > 0 && progress(&flags) != Some("quiet") {
        writeln!(stderr(), "Sent {}", human_size(sent_bytes as u64))?;
    }

    let Parcel { source, choice, origin, .. } = parcel;
    let terms = Up { source, project: choice, origin, services: loaded.services, ..terms };
    site.change(site.request(Change::Up(terms.into()))).await.map(|_| 0)
}

/// Returns the choices of the command line, with the files that the last deployment has named.
async fn lookup_with_last_files(
    site: &Site<'_, Api>,
    selection: Selection,
) -> Result<ProjectLookup> {
    let mut lookup = lookup(site.flags, &site.flags.operands);
    lookup.name = Some(selection.name);
    let (Some(app), Some(project)) = (site.app().await?, selection.project) else {
        return Ok(lookup);
    };

    for recalled in named_files::recall(site.flags, &app.named_files, &project.directory)? {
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
async fn load(site: &Site<'_, Api>, lookup: &ProjectLookup) -> Result<Loaded> {
    let loaded = match Loaded::new(lookup, &[]) {
        Ok(loaded) => loaded,
        Err(_) => Loaded::new(lookup, &site.variable_names().await?)?,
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
