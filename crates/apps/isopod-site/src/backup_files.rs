//! Writes the record's backup settings into `backup.yaml` and `backup.env`. Every backup and restore
//! reads those files, even in an older release. The machine's own keys and variables, which are
//! those that the record does not set, are kept.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use isopod_base::Digest;
use isopod_base::files::read_text;
use isopod_environment_file::{Content, Entry, parse};
use serde_json::Value;

use crate::document::write_text;
use crate::record::{Access, Backups, is_credential};

const SETTINGS: &str = "backup.yaml";
const VARIABLES: &str = "backup.env";
/// A copy of the hand-written `backup.yaml`, with its comments.
const ORIGINAL: &str = "backup.yaml.before-site";
/// A copy of the machine's own keys of `backup.yaml`. Backups leave out `backup.*`, so this copy is
/// what brings the keys back in a restore.
const OWN_KEYS: &str = "site-own-backup.yaml";
const REMOTE_KEY: &str = "remote";
const HEADER: &str =
    "# `isopod site backups set` writes this file. Keys that it does not set are kept.\n";
/// The end of the variables that the user has written.
const VARIABLES_MARK: &str = "# `isopod site backups set` writes the rest of this file.\n";

type Keys = BTreeMap<String, Value>;

/// Fails if a hand-written file has another repository or retention than the site. Only a command
/// on this machine may replace those, since a shorter retention deletes backups.
pub(crate) fn check_agreement(directory: &Path, backups: &Backups) -> Result<()> {
    let path = directory.join(SETTINGS);
    if is_written_by_site(&path)? {
        return Ok(());
    }
    let own_retention = retention(directory)?;
    let own_repository = adopt(directory)?.map(|own| own.access.repository);
    // A retention counts without a repository too, which may come from a flag or the shell.
    if own_repository.is_none() && own_retention.is_empty() {
        return Ok(());
    }

    let mut retention = backups.options.iter().filter(|(key, _)| is_retention(key));
    let keeps_the_same = retention.all(|(key, count)| own_retention.get(key) == Some(count));
    let repository_agrees = own_repository.is_none_or(|own| own == backups.access.repository);
    ensure!(
        repository_agrees && keeps_the_same,
        "its {} has another repository or retention than the site; `isopod site backups set` through that server replaces them",
        path.display()
    );
    Ok(())
}

/// Returns the `keep-*` keys of `backup.yaml`.
pub(crate) fn retention(directory: &Path) -> Result<Keys> {
    let mut keys = read_keys(&directory.join(SETTINGS))?;
    keys.retain(|key, _| is_retention(key));
    Ok(keys)
}

/// Returns the age limits of a hand-written `backup.yaml`.
pub(crate) fn manual_ages(directory: &Path) -> Result<Keys> {
    let path = directory.join(SETTINGS);
    if is_written_by_site(&path)? {
        return Ok(Keys::new());
    }
    let mut keys = read_keys(&path)?;
    keys.retain(|key, age| crate::ages::is_limit(key) && !age.is_null());
    Ok(keys)
}

fn is_written_by_site(path: &Path) -> Result<bool> {
    Ok(read_text(path)?.is_some_and(|text| text.starts_with(HEADER)))
}

fn is_retention(key: &str) -> bool {
    key.starts_with("keep-")
}

/// Makes the files agree with the record.
pub(crate) fn apply(directory: &Path, backups: &Backups) -> Result<()> {
    let own = write(directory, &backups.access, &backups.options, Keys::new())?;
    write_text(&directory.join(OWN_KEYS), &render(&own))
}

/// Writes the repository's address and credentials for a restore. It touches only files that no
/// backup holds, so that the restore meets no conflict. Called again after the restore, it also puts
/// the lost machine's own keys back into `backup.yaml`.
pub(crate) fn apply_access(directory: &Path, access: &Access) -> Result<()> {
    write(directory, access, &Keys::new(), read_keys(&directory.join(OWN_KEYS))?).map(drop)
}

/// Writes the password file, `backup.env` and `backup.yaml`, and returns the machine's own keys.
/// Those are the keys of `own` and of the present `backup.yaml` that the site does not set.
fn write(directory: &Path, access: &Access, options: &Keys, mut own: Keys) -> Result<Keys> {
    // Each repository has its own file, so a change of the repository loses no password.
    let address = Digest::sha256(access.location()?.to_string().as_bytes());
    let password_file = directory.join(format!("backup.password.{}", address.short()));
    write_text(&password_file, &format!("{}\n", access.password))?;
    write_variables(&directory.join(VARIABLES), &access.variables)?;

    let path = directory.join(SETTINGS);
    if let Some(original) = read_text(&path)?.filter(|text| !text.starts_with(HEADER)) {
        write_text(&directory.join(ORIGINAL), &original)?;
    }

    let mut shared = options.clone();
    shared.insert("repo".to_owned(), access.repository.as_str().into());
    shared.insert("password-file".to_owned(), password_file.to_string_lossy().into());
    own.extend(read_keys(&path)?);
    own.retain(|key, _| !shared.contains_key(key));
    write_text(&path, &format!("{HEADER}{}{}", render(&shared), render(&own)))?;
    Ok(own)
}

/// Replaces the site's part of `backup.env`, which follows the user's lines.
fn write_variables(path: &Path, variables: &BTreeMap<String, String>) -> Result<()> {
    let old = read_text(path)?.unwrap_or_default();
    if variables.is_empty() && !old.contains(VARIABLES_MARK) {
        return Ok(());
    }

    let own = old.split(VARIABLES_MARK).next().unwrap_or_default();
    // The user's line for a variable that the site sets is dropped. Otherwise the site could never
    // remove that credential.
    let is_adopted = |entry: &Entry| match &entry.content {
        Content::Assignment { name, .. } => variables.contains_key(name),
        Content::Comment | Content::Stray => false,
    };
    let kept = parse(own.as_bytes())?.into_iter().filter(|entry| !is_adopted(entry));
    let mut text = String::from_iter(kept.map(|entry| &own[entry.span]));
    if !text.is_empty() && !text.ends_with('\n') {
        text.push('\n');
    }

    text.push_str(VARIABLES_MARK);
    text.extend(variables.iter().map(|(name, value)| format!("{name}='{value}'\n")));
    write_text(path, &text)
}

/// Returns the backups that were set up by hand, as a start for the record.
pub(crate) fn adopt(directory: &Path) -> Result<Option<Backups>> {
    let mut keys = read_keys(&directory.join(SETTINGS))?;
    let mut variables = read_variables(directory)?;
    let setting = |key: &str, variable: &str| {
        let value = keys.get(key).and_then(Value::as_str).map(str::to_owned);
        value.or_else(|| variables.get(variable).cloned())
    };

    let Some(repository) = setting("repo", "RESTIC_REPOSITORY") else { return Ok(None) };
    let password = match setting("password-file", "RESTIC_PASSWORD_FILE") {
        Some(file) => read_text(Path::new(&file))?.map(|text| text.trim().to_owned()),
        None => variables.get("RESTIC_PASSWORD").cloned(),
    };

    variables.retain(|name, _| is_credential(name));
    keys.retain(|key, _| is_retention(key) || crate::ages::is_limit(key));
    // A missing password stays empty here. `Access::location` refuses it before any use.
    let access = Access { repository, password: password.unwrap_or_default(), variables };
    Ok(Some(Backups { options: keys, ..Backups::new(access) }))
}

/// Returns the other machines that this one backs up.
pub(crate) fn remotes(directory: &Path) -> Result<Vec<String>> {
    let list = read_keys(&directory.join(SETTINGS))?.remove(REMOTE_KEY).unwrap_or_default();
    let list: Option<_> = serde_json::from_value(list)
        .with_context(|| format!("`{REMOTE_KEY}` in {SETTINGS} is no list of SSH destinations"))?;
    Ok(list.unwrap_or_default())
}

/// Replaces the list of other machines that this one backs up.
pub(crate) fn set_remotes(directory: &Path, backups: &Backups, list: &[String]) -> Result<()> {
    let mut options = backups.options.clone();
    options.insert(REMOTE_KEY.to_owned(), list.into());
    write(directory, &backups.access, &options, Keys::new())?;
    // The record lacks the key, so this second write saves it among the machine's own keys.
    apply(directory, backups)
}

/// Returns the variables of `backup.env`, as the backup's unit gets them.
pub(crate) fn read_variables(directory: &Path) -> Result<BTreeMap<String, String>> {
    let text = read_text(&directory.join(VARIABLES))?.unwrap_or_default();
    let mut variables = BTreeMap::new();
    for entry in parse(text.as_bytes())? {
        if let Content::Assignment { name, value } = entry.content {
            variables.insert(name, value);
        }
    }
    Ok(variables)
}

fn read_keys(path: &Path) -> Result<Keys> {
    let text = read_text(path)?.unwrap_or_default();
    let keys = isopod_yaml::from_str::<Option<Keys>>(&text);
    Ok(keys.with_context(|| format!("cannot read {}", path.display()))?.unwrap_or_default())
}

/// Returns the keys as YAML. Values are written as JSON, which is valid YAML whatever their text.
fn render(keys: &Keys) -> String {
    keys.iter().map(|(key, value)| format!("{key}: {value}\n")).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn settings_saved_on_windows_are_adopted() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let etc = directory.path();
        let utf16 = "\u{feff}repo: /old\r\n".encode_utf16().flat_map(u16::to_le_bytes);
        fs::write(etc.join(SETTINGS), Vec::from_iter(utf16))?;
        fs::write(etc.join(VARIABLES), "\u{feff}RESTIC_PASSWORD=secret\r\n")?;

        let access = adopt(etc)?.expect("backups").access;
        assert_eq!([access.repository, access.password], ["/old", "secret"]);
        Ok(())
    }

    #[test]
    fn settings_written_by_hand_are_adopted_and_kept() -> Result<()> {
        let directory = tempfile::tempdir()?;
        let etc = directory.path();
        let yaml = "repo: /old # the disk\nkeep-daily: 3\npath: [/srv]\n";
        fs::write(etc.join(SETTINGS), yaml)?;
        fs::write(etc.join(VARIABLES), "RESTIC_PASSWORD=secret\nAWS_REGION=\"a\"")?;

        let mut backups = adopt(etc)?.expect("backups");
        assert_eq!(backups.access.password, "secret");
        assert_eq!(backups.access.variables, [("AWS_REGION".into(), "a".into())].into());

        check_agreement(etc, &backups)?;
        backups.options.insert("keep-daily".into(), 1.into());
        assert!(check_agreement(etc, &backups).is_err(), "that would delete backups");

        backups.access.repository = "/new\nhost: \"b\" # c".to_owned();
        backups.access.variables.insert("AWS_REGION".into(), "\"$b".into());
        for _ in 0..2 {
            apply(etc, &backups)?;
            assert!(adopt(etc)? == Some(backups.clone()));
            assert_eq!(fs::read_to_string(etc.join(ORIGINAL))?, yaml);
        }

        set_remotes(etc, &backups, &["root@b".to_owned()])?;

        // A restore brings back only the copy of the machine's own keys.
        fs::remove_file(etc.join(SETTINGS))?;
        apply_access(etc, &backups.access)?;
        assert_eq!(read_keys(&etc.join(SETTINGS))?["path"][0], "/srv");
        assert_eq!(remotes(etc)?, ["root@b"]);
        Ok(())
    }

    #[test]
    fn a_retention_without_a_repository_is_not_shortened() -> Result<()> {
        let etc = tempfile::tempdir()?;
        let access = Access { repository: "/a".into(), password: "b".into(), variables: [].into() };
        let options = [("keep-daily".into(), 7.into())].into();
        let backups = Backups { options, ..Backups::new(access) };

        for (yaml, agrees) in
            [("keep-daily: 90", false), ("keep-daily: 7", true), ("path: [/srv]", true)]
        {
            fs::write(etc.path().join(SETTINGS), yaml)?;
            assert_eq!(check_agreement(etc.path(), &backups).is_ok(), agrees, "{yaml}");
        }
        Ok(())
    }

    #[test]
    fn variables_have_the_syntax_of_systemd() -> Result<()> {
        let etc = tempfile::tempdir()?;
        let path = etc.path().join(VARIABLES);
        for (written, expected) in [
            (r"a\\b\$c\  ", r"a\b$c "),
            (r#""a\"\$\n""#, r#"a"$\n"#),
            (r" 'a\$' b'c", r"a\$b'c"),
            ("a\\\nb=c", "ab=c"),
            ("'a\nb=c'", "a\nb=c"),
        ] {
            fs::write(&path, format!("A={written}\n# B='"))?;
            let expected = BTreeMap::from([("A".to_owned(), expected.to_owned())]);
            assert_eq!(read_variables(etc.path())?, expected, "{written}");

            write_variables(&path, &BTreeMap::from([("A".to_owned(), "new".to_owned())]))?;
            assert_eq!(fs::read_to_string(&path)?, format!("# B='\n{VARIABLES_MARK}A='new'\n"));
        }
        Ok(())
    }

    #[test]
    fn only_credentials_become_variables() {
        for (name, value) in [("PATH", "/"), ("AWS_A\nPATH", "/"), ("AWS_A", "'\nPATH='/")] {
            let variables = [(name.to_owned(), value.to_owned())].into();
            let access = Access { repository: "/a".into(), password: "b".into(), variables };
            assert!(access.location().is_err(), "{name}");
        }
    }
}
