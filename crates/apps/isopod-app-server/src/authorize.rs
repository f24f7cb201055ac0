//! The one decision on what a caller may do.

use isopod_app::{LossClass, is_fork, parent_of};
use isopod_app_api::upload::Up;
use isopod_app_api::{AppRole, Caller, Change, Code, Problem, Request, Role, Scope};

/// Something that a caller asks for.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    /// The server's description, or the list of the applications that the caller may read.
    Site(&'a Scope),
    /// An application's history, jobs or names of variables.
    Read(&'a str, &'a Scope),
    /// The output of an application's releases or operations, which may quote a secret.
    Output(&'a str, &'a Scope),
    /// A shell in one of an application's containers.
    Terminal(&'a str, &'a Scope),
    /// The end of an operation on an application that still waits.
    Cancel(&'a str, &'a Scope),
    /// The files that were uploaded for an application.
    Upload(&'a str),
    /// The site's own settings, such as its tokens.
    Settings,
    /// An archive of images for an application. It may have tags, which other applications use.
    Import(&'a str),
    Change(&'a Request),
}

/// The rights that an access needs, in ascending order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    /// A role for the application.
    App(AppRole),
    /// Those of an admin of the site, which are root's.
    Site,
}

const VIEWER: Level = Level::App(AppRole::Viewer);
const DEPLOYER: Level = Level::App(AppRole::Deployer);
const APP_ADMIN: Level = Level::App(AppRole::Admin);

/// Fails unless the caller's role allows an access.
pub(crate) fn authorize(caller: &Caller, access: Access<'_>) -> Result<(), Problem> {
    let everywhere = &Scope::default();
    // A promotion hands over the source's images, as their export does.
    if let Access::Change(Request { change: Change::Up(terms), .. }) = access
        && let Some(promotion) = &terms.promotion
    {
        authorize(caller, Access::Output(&promotion.application, everywhere))?;
    }

    let (needed, application, scope) = match access {
        Access::Site(scope) => (VIEWER, None, scope),
        Access::Read(name, scope) => (VIEWER, Some(name), scope),
        Access::Output(name, scope) => (DEPLOYER, Some(name), scope),
        Access::Terminal(name, scope) => (APP_ADMIN, Some(name), scope),
        Access::Cancel(name, scope) => (DEPLOYER, Some(name), scope),
        Access::Upload(name) => (DEPLOYER, Some(name), everywhere),
        Access::Settings => (Level::Site, None, everywhere),
        Access::Import(name) => (Level::Site, Some(name), everywhere),
        Access::Change(request) => {
            (level_of(request, caller.is_confined), Some(&*request.application), &request.scope)
        }
    };
    // Another namespace may hold a namesake, and a kubeconfig can name a program to run.
    let names_cluster =
        scope.namespace.is_some() || scope.kubeconfig.is_some() || scope.context.is_some();
    let needed = if names_cluster { Level::Site } else { needed };

    let held = match application {
        _ if caller.role == Role::Admin => Level::Site,
        Some(name) => match role_over(&caller.role, name) {
            Some(role) => Level::App(role),
            None => return Err(forbidden(&format!("your role does not cover {name}"))),
        },
        None => VIEWER,
    };
    match needed {
        _ if held >= needed => Ok(()),
        Level::Site => Err(forbidden("only an admin of the site may do this")),
        Level::App(AppRole::Admin) => Err(forbidden("only an admin may do this")),
        Level::App(AppRole::Deployer | AppRole::Viewer) => {
            Err(forbidden("a viewer may not do this"))
        }
    }
}

/// Reports whether a role applies to an application.
pub(crate) fn covers(role: &Role, name: &str) -> bool {
    role_over(role, name).is_some()
}

fn role_over(role: &Role, name: &str) -> Option<AppRole> {
    // A fork has copies of all that production writes to, which may be another application's data.
    let is_hidden = is_fork(name) && *role != Role::Admin;
    role.over(parent_of(name).unwrap_or(name)).filter(|_| !is_hidden)
}

fn forbidden(message: &str) -> Problem {
    Problem::new(Code::Forbidden, message)
}

fn level_of(request: &Request, is_confined: bool) -> Level {
    // A loaded project can mount the host, in a container or in a hook.
    let has_project = request.checkout.is_some()
        || match &request.change {
            Change::Deploy(_) => true,
            Change::SetVariables(terms) => terms.stand_in.is_some(),
            _ => false,
        };
    if has_project && !is_confined {
        return Level::Site;
    }
    let consents = request.accepted_losses.iter().map(|consent| level_of_consent(consent));
    consents.fold(level_of_change(request), Level::max)
}

fn level_of_consent(consent: &str) -> Level {
    // These two reach the data of another application.
    if LossClass::Share.has(consent) || LossClass::OtherProject.has(consent) {
        Level::Site
    } else if LossClass::needs_admin(consent) {
        APP_ADMIN
    } else {
        DEPLOYER
    }
}

fn level_of_change(request: &Request) -> Level {
    let is_copy = parent_of(&request.application).is_some();
    match &request.change {
        Change::Up(terms) if request.scope.cluster.is_some() || concerns_site(terms) => Level::Site,
        // Only a push applies the rules for previews.
        Change::Up(_) if is_copy => Level::Site,
        // Another application may use the same image.
        Change::Down(terms) if terms.images.is_some() => Level::Site,
        // These copy or replace whatever the application has written to, also on the host. Only the return
        // to a checkpoint spares the data of others.
        Change::Restore(_) | Change::Fork(_) | Change::Undelete(_) => Level::Site,
        // The review trusts a release's commit.
        Change::ImportCommits(_) => Level::Site,
        Change::Rollback(terms) if terms.passwords => Level::Site,
        Change::Rollback(terms) if terms.data && terms.checkpoint.is_none() => Level::Site,

        Change::Rollback(terms) if terms.data => APP_ADMIN,
        Change::Down(_) if !is_copy => APP_ADMIN,
        Change::Erase(_) | Change::EraseCheckpoint(_) => APP_ADMIN,

        // The worker confines the files of `up` and `fetch` itself.
        Change::Up(_)
        | Change::Fetch(_)
        | Change::Deploy(_)
        | Change::SetVariables(_)
        | Change::Rollback(_)
        | Change::Backup
        | Change::Scale(_)
        | Change::Start(_)
        | Change::Stop(_)
        | Change::Restart(_)
        | Change::Down(_)
        | Change::RunJob(_)
        | Change::TakeCheckpoint(_)
        | Change::Cancel => DEPLOYER,
    }
}

/// Reports whether `up` changes the site's settings, chooses among its resources, or gives up data.
fn concerns_site(terms: &Up) -> bool {
    let Up {
        acme_server,
        acme_email,
        registry,
        storage_class,
        volume_size,
        leave_data,
        renew_anon_volumes,
        source: _,
        project: _,
        origin: _,
        promotion: _,
        services: _,
        scale: _,
        detach: _,
        wait_timeout_s: _,
        stop_timeout_s: _,
        build: _,
        no_build: _,
        pull: _,
        quiet_build: _,
        quiet_pull: _,
        force_recreate: _,
        always_recreate_deps: _,
        no_recreate: _,
        no_deps: _,
        remove_orphans: _,
        backup: _,
        rehearse: _,
    } = terms;
    let settings = [acme_server, acme_email, registry, storage_class, volume_size];
    settings.iter().any(|setting| setting.is_some()) || *leave_data || *renew_anon_volumes
}
