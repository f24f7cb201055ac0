//! The one decision on what a caller may do.

use isopod_app::{LossClass, is_fork, parent_of};
use isopod_app_api::upload::Up;
use isopod_app_api::{Caller, Change, Code, Problem, Request, Role, Scope};

/// Something that a caller asks for.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    /// The server's description, or the list of the applications that the caller may read.
    Site(&'a Scope),
    /// An application's history, jobs or names of variables.
    Read(&'a str, &'a Scope),
    /// The output of an application's releases or operations, which may quote a secret.
    Output(&'a str, &'a Scope),
    /// The end of an operation on an application that still waits.
    Cancel(&'a str),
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
    Viewer,
    Deployer,
    Admin,
}

/// Fails unless the caller's role allows an access.
pub(crate) fn authorize(caller: &Caller, access: Access<'_>) -> Result<(), Problem> {
    let everywhere = &Scope::default();
    let (needed, application, scope) = match access {
        Access::Site(scope) => (Level::Viewer, None, scope),
        Access::Read(name, scope) => (Level::Viewer, Some(name), scope),
        Access::Output(name, scope) => (Level::Deployer, Some(name), scope),
        Access::Cancel(name) => (Level::Deployer, Some(name), everywhere),
        Access::Upload(name) => (Level::Deployer, Some(name), everywhere),
        Access::Settings => (Level::Admin, None, everywhere),
        Access::Import(name) => (Level::Admin, Some(name), everywhere),
        Access::Change(request) => {
            (level_of(request, caller.is_confined), Some(&*request.application), &request.scope)
        }
    };
    // Another namespace may hold a namesake, and a kubeconfig can name a program to run.
    let names_cluster =
        scope.namespace.is_some() || scope.kubeconfig.is_some() || scope.context.is_some();
    let needed = if names_cluster { Level::Admin } else { needed };

    let held = match caller.role {
        Role::Viewer(_) => Level::Viewer,
        Role::Deployer(_) => Level::Deployer,
        Role::Admin => Level::Admin,
    };
    let refusal = match application {
        Some(name) if !covers(&caller.role, name) => format!("your role does not cover {name}"),
        _ if held >= needed => return Ok(()),
        _ if needed == Level::Admin => "only an admin may do this".to_owned(),
        _ => "a viewer may not do this".to_owned(),
    };
    Err(Problem::new(Code::Forbidden, refusal))
}

/// Reports whether a role applies to an application.
pub(crate) fn covers(role: &Role, name: &str) -> bool {
    match role {
        Role::Admin => true,
        // A fork has production's data and its earlier secrets, and may be the last copy of a checkpoint.
        Role::Viewer(_) | Role::Deployer(_) if is_fork(name) => false,
        Role::Viewer(names) | Role::Deployer(names) => {
            names.iter().any(|own| own == parent_of(name).unwrap_or(name))
        }
    }
}

fn level_of(request: &Request, is_confined: bool) -> Level {
    if request.accepted_losses.iter().any(|consent| LossClass::needs_admin(consent)) {
        return Level::Admin;
    }

    // A loaded project can mount the host, in a container or in a hook.
    let has_project = match &request.change {
        Change::Up(terms) if request.scope.cluster.is_some() || concerns_site(terms) => {
            return Level::Admin;
        }
        // Only a push applies the rules for previews.
        Change::Up(_) if parent_of(&request.application).is_some() => return Level::Admin,
        // The worker checks these files itself.
        Change::Up(_) | Change::Fetch(_) => false,
        Change::Deploy(_) => true,
        Change::SetVariables(terms) => terms.stand_in.is_some(),
        Change::Rollback(terms) if terms.data || terms.passwords => return Level::Admin,
        Change::Down(_) if parent_of(&request.application).is_none() => return Level::Admin,
        // Another application may use the same image.
        Change::Down(terms) if terms.images.is_some() => return Level::Admin,
        // Its maker can read any row of the last week.
        Change::Fork(_) => return Level::Admin,
        Change::Undelete(_) | Change::Erase(_) | Change::EraseCheckpoint(_) => return Level::Admin,
        Change::Restore(_) => return Level::Admin,
        Change::Rollback(_)
        | Change::Backup
        | Change::Scale(_)
        | Change::Start(_)
        | Change::Stop(_)
        | Change::Restart(_)
        | Change::Down(_)
        | Change::RunJob(_)
        | Change::TakeCheckpoint(_)
        | Change::Cancel => false,
    };
    let is_unchecked = (has_project || request.checkout.is_some()) && !is_confined;
    if is_unchecked { Level::Admin } else { Level::Deployer }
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
