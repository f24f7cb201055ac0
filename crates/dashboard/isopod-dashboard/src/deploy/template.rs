//! Starts a compose project from a template of Coolify or Dokploy, as `isopod init --template` does.

use std::collections::BTreeMap;

use isopod_app_init::{Conversion, NewProject, SECRETS_FILE, convert};
use isopod_base::files;
use serde::{Deserialize, Serialize};

use super::record::Application;
use super::{describe, namesakes};
use crate::reply::Failure;
use crate::server::Dashboard;

const SETTINGS_FILE: &str = ".env";
/// A copy of the settings as they were written, by which a user's own file is recognised.
const SETTINGS_COPY: &str = "template.env";

/// The request for a [`Template`].
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TemplateChoice {
    /// The name of the new application.
    name: String,
    template: String,
    /// Without any, the public ones are searched.
    catalogs: Vec<String>,
    domain: Option<String>,
}

/// A template, ready for the editor.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Template {
    text: String,
    host_access: Vec<String>,
    notes: Vec<String>,
    /// The variables that the page stores before its first preview, and those that it asks for.
    secrets: BTreeMap<String, String>,
    required: Vec<String>,
}

/// Converts a template, and puts its settings and secrets into a new application's folder.
pub(crate) async fn load(
    dashboard: &Dashboard,
    choice: TemplateChoice,
) -> Result<Template, Failure> {
    let TemplateChoice { name, template, catalogs, domain } = choice;
    let application = Application::open(&dashboard.options.applications, &name)?;

    // Fetching a catalogue blocks, and must not hold up deployments.
    let directory = application.files();
    let converting = tokio::task::spawn_blocking(move || {
        convert(&template, &catalogs, domain.as_deref(), &directory)?.with_advice()
    });
    let converted = converting.await.map_err(|error| Failure::unavailable(&error))?;
    let Conversion { project, host_access, required } =
        converted.map_err(describe).map_err(Failure::refused)?;
    let NewProject { compose: text, others, notes, origin: _ } = project;

    let _turn = dashboard.deployment.lock().await;
    if !application.revisions.is_empty() {
        return Err(namesakes::taken_by_page(&name));
    }
    namesakes::refuse(dashboard, &application, true).await?;
    application.prepare()?;

    let file = |name| others.get(name).map_or("", String::as_str);
    write_settings(&application, file(SETTINGS_FILE))?;
    let secrets = keep_secrets(&application, file(SECRETS_FILE))?;
    Ok(Template { text, host_access, notes, secrets, required })
}

/// Replaces the settings of an earlier template, but none that the user has written or edited.
fn write_settings(application: &Application, text: &str) -> Result<(), Failure> {
    let path = application.files().join(SETTINGS_FILE);
    let copy = application.folder.join(SETTINGS_COPY);
    let present = files::read_text(&path)?;
    if present.is_some() && present != files::read_text(&copy)? {
        return Err(Failure::refused(format!("{} is your own: move it away", path.display())));
    }
    files::replace(&copy, text.as_bytes(), 0o600)?;
    Ok(files::replace(&path, text.as_bytes(), 0o600)?)
}

/// Returns the value of each `generated` secret. One from an earlier attempt stays, since a database
/// may have been made with it.
fn keep_secrets(
    application: &Application,
    generated: &str,
) -> Result<BTreeMap<String, String>, Failure> {
    // Among the files, a later deployment from Git would copy it into the build context.
    let path = application.folder.join(SECRETS_FILE);
    let mut text = files::read_text(&path)?.unwrap_or_default();
    let earlier = parse_secrets(&text);

    let mut secrets = parse_secrets(generated);
    for (name, value) in &mut secrets {
        match earlier.get(name) {
            Some(kept) => value.clone_from(kept),
            None => text = format!("{name}={value}\n{text}"),
        }
    }
    files::replace(&path, text.as_bytes(), 0o600)?;
    Ok(secrets)
}

fn parse_secrets(text: &str) -> BTreeMap<String, String> {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_private_and_outside_the_build_context() {
        use std::os::unix::fs::PermissionsExt;

        let root = tempfile::tempdir().expect("a directory");
        let application = Application::open(root.path(), "blog").expect("a name");
        application.prepare().expect("folders");

        keep_secrets(&application, "A=first\n").expect("a file");
        assert_eq!(application.files().read_dir().expect("a listing").count(), 0);
        let kept = application.folder.join(SECRETS_FILE).metadata().expect("a file");
        assert_eq!(kept.permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_second_attempt_keeps_the_secrets_and_the_users_settings() {
        let root = tempfile::tempdir().expect("a directory");
        let application = Application::open(root.path(), "blog").expect("a name");
        application.prepare().expect("folders");

        keep_secrets(&application, "A=first\n").expect("a file");
        let secrets = keep_secrets(&application, "A=second\nB=x=\n").expect("a file");
        assert_eq!(secrets, parse_secrets("A=first\nB=x="));

        write_settings(&application, "PORT=1").expect("a new file");
        write_settings(&application, "PORT=2").expect("a template's file");
        std::fs::write(application.files().join(SETTINGS_FILE), "PORT=3").expect("an edit");
        assert!(write_settings(&application, "PORT=4").is_err());
    }
}
