//! `up` in the site's worker, for files that a client has uploaded.

use std::ffi::OsString;
use std::path::PathBuf;
use std::rc::Rc;

use anyhow::{Result, bail};
use isopod_app_api::upload::{ProjectChoice, Up};
use isopod_app_api::{Change, Code, Problem, Role, Scope};
use isopod_app_commands::flags::lookup;
use isopod_app_server::{Deployment, problem_of};
use isopod_cli_extension::engine::config_directory;
use isopod_client::Client;
use isopod_client::api::apps::{PullRequest, StoredVariables};
use isopod_compose_executor::{ProjectFiles, ProjectLookup};
use isopod_docker_cli::args::{Parsed, reparse};
use isopod_docker_cli::session::{Exit, Session};

use crate::up::{self, Mode, Origin, UP, Uploaded};
use crate::{cluster, passwords, pushed};

/// Runs `isopod site-worker`, in a binary that has the cluster or lacks it. Returns the exit code.
pub fn worker_main<const HAS_CLUSTER: bool>(arguments: Vec<OsString>) -> i32 {
    isopod_app_server::worker_main(arguments, |deployment| {
        Box::pin(deploy(deployment, HAS_CLUSTER))
    })
}

async fn deploy(mut deployment: Deployment<'_>, has_cluster_part: bool) -> Result<()> {
    let client = Client::new(deployment.engine.clone(), false, None);
    let mut session =
        Session::new("isopod".to_owned(), client, config_directory(&Parsed::default()));
    session.is_host_named = true;
    session.has_cluster_part = has_cluster_part;

    let (flags, checked) = check(&session, &mut deployment).await?;
    let Deployment { upload, releaser, .. } = &deployment;

    let origin = Origin::Uploaded(Uploaded {
        upload,
        releaser: *releaser,
        checked_variables: checked.as_ref(),
    });
    let error = match up::deploy(Rc::new(session), flags, Mode::Release, origin).await {
        Ok(0) => return Ok(()),
        Ok(_) => {
            bail!(Problem::new(Code::Reported, "the release has failed: its events have the cause"))
        }
        Err(error) => error,
    };

    // An `Exit` has the whole message already.
    match error.downcast_ref::<Exit>() {
        Some(exit) if problem_of(&error).code == Code::Failed => bail!("{}", exit.message),
        _ => Err(error),
    }
}

/// Returns the flags of the release. For a project that has limits, it checks those, and also returns the
/// variables with which it did so.
async fn check(
    session: &Session,
    deployment: &mut Deployment<'_>,
) -> Result<(Parsed, Option<StoredVariables>)> {
    let Deployment { request, terms, top, releaser, .. } = *deployment;
    let files = Vec::from_iter(terms.project.files.iter().map(|name| top.join(name)));
    let mut flags = up::as_deployment(&flags_of(deployment, &files)?)?;
    // The code comes from a Git host, whoever asks for it.
    let is_fetched = matches!(request.change, Change::Fetch(_));
    if deployment.caller.role == Role::Admin && !is_fetched {
        return Ok((flags, None));
    }

    // A file that only the release could read might make it load another project than the checks.
    deployment.upload.shell.root = Some(top.to_owned());
    let read = |flags: &Parsed| {
        let shell = Some(deployment.upload.shell.clone());
        ProjectFiles::read(&ProjectLookup { shell, ..lookup(flags, &flags.operands) }, None)
    };
    // The checks must see the values that the release will get.
    let files = read(&flags);
    passwords::generate(session, &flags, &files, Some(releaser)).await?;
    cluster::refresh_variables(session, &flags, &request.application).await?;
    let mut loaded = files.load_on(&session.client).await?;

    if let Some(pull) = PullRequest::of(&request.application).filter(|_| is_fetched) {
        let label = format!("pr-{}", pull.number);
        let files = pushed::preview_files(&loaded.found.project, &label, top)?;
        flags = up::as_deployment(&flags_of(deployment, &files)?)?;
        loaded = read(&flags).load_on(&session.client).await?;
    }
    pushed::check_limits(session, &loaded.found.project, top).await?;
    Ok((flags, Some(loaded.source.stored)))
}

/// Returns the flags that mean the same as a request. The code of `up` is shared with `compose up`,
/// and reads those.
fn flags_of(
    Deployment { request, terms, top, .. }: &Deployment<'_>,
    files: &[PathBuf],
) -> Result<Parsed> {
    let Up {
        source: _,
        origin: _,
        promotion,
        project,
        services,
        scale,
        detach,
        wait_timeout_s,
        stop_timeout_s,
        build,
        no_build,
        pull,
        quiet_build,
        quiet_pull,
        force_recreate,
        always_recreate_deps,
        no_recreate,
        renew_anon_volumes,
        no_deps,
        remove_orphans,
        backup,
        rehearse,
        acme_server,
        acme_email,
        leave_data,
        registry,
        storage_class,
        volume_size,
    } = terms;
    // The upload has the working directory and the variables.
    let ProjectChoice {
        working_directory,
        start_directory,
        project_directory,
        files: _,
        env_files,
        profiles,
        variables: _,
    } = project;
    let Scope { cluster, namespace, kubeconfig, context, existing } = &request.scope;
    let path = |name: &String| top.join(name).display().to_string();

    let mut flags = Flags(vec![format!("--project-name={}", request.application)]);
    flags.add("file", files.iter().map(|file| file.display()));
    flags.add("env-file", env_files.iter().map(path));
    flags.add("project-directory", project_directory.iter().map(path));
    flags.add("profile", profiles);
    flags.add("scale", scale.iter().map(|(service, count)| format!("{service}={count}")));
    flags.add("accept", &request.accepted_losses);
    flags.add("wait-timeout", wait_timeout_s);
    flags.add("timeout", stop_timeout_s);

    for (name, value) in [
        ("build", build),
        ("rehearse", rehearse),
        ("remove-orphans", remove_orphans),
        ("cluster", cluster),
        ("existing", existing),
    ] {
        flags.add(name, value);
    }
    for (name, value) in [
        ("pull", pull),
        ("acme-server", acme_server),
        ("acme-email", acme_email),
        ("registry", registry),
        ("storage-class", storage_class),
        ("volume-size", volume_size),
        ("namespace", namespace),
        ("kubeconfig", kubeconfig),
        ("context", context),
    ] {
        flags.add(name, value);
    }
    for (name, is_on) in [
        ("dry-run", &request.is_dry_run),
        ("detach", detach),
        ("no-build", &(*no_build || promotion.is_some())),
        ("quiet-build", quiet_build),
        ("quiet-pull", quiet_pull),
        ("force-recreate", force_recreate),
        ("always-recreate-deps", always_recreate_deps),
        ("no-recreate", no_recreate),
        ("renew-anon-volumes", renew_anon_volumes),
        ("no-deps", no_deps),
        ("backup", backup),
        ("yes", leave_data),
    ] {
        flags.add(name, is_on.then_some(true));
    }

    // Without a directory first, the name of a service could be taken for one.
    let start =
        files.is_empty().then(|| path(start_directory.as_ref().unwrap_or(working_directory)));
    reparse(UP.flags, &flags.0, start.into_iter().chain(services.iter().cloned()).collect())
}

struct Flags(Vec<String>);

impl Flags {
    fn add(&mut self, name: &str, values: impl IntoIterator<Item = impl std::fmt::Display>) {
        self.0.extend(values.into_iter().map(|value| format!("--{name}={value}")));
    }
}
