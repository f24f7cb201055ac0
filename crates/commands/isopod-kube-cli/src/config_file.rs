//! k3s's configuration file: YAML whose keys are flags, with drop-ins in `FILE.d/`. Also the
//! variables that stand for flags.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use isopod_command::{Flag, Parsed};
use isopod_kube_join::state;
use serde_json::Value;

pub(crate) const SERVER_FILE: &str = "/etc/isopod/server.yaml";
pub(crate) const AGENT_FILE: &str = "/etc/isopod/agent.yaml";

/// The flags that have a variable, and its name after one of the prefixes.
const VARIABLES: &[(&str, &str)] = &[
    ("agent-token", "AGENT_TOKEN"),
    ("agent-token-file", "AGENT_TOKEN_FILE"),
    ("node-name", "NODE_NAME"),
    ("server", "URL"),
    ("token", "TOKEN"),
    ("token-file", "TOKEN_FILE"),
];
const PREFIXES: [&str; 2] = ["ISOPOD_", "K3S_"];

/// Returns the names of the variables that stand for flags.
pub(crate) fn variables() -> impl Iterator<Item = String> {
    VARIABLES.iter().flat_map(|(_, name)| PREFIXES.map(|prefix| format!("{prefix}{name}")))
}

/// Returns the value of `ISOPOD_NAME`, or else of `K3S_NAME`. An empty one counts as unset.
pub(crate) fn variable(name: &str) -> Option<String> {
    let value = |prefix| std::env::var(format!("{prefix}{name}")).ok().filter(|it| !it.is_empty());
    PREFIXES.into_iter().find_map(value)
}

/// Inserts the settings of the file and the variables as flags. As in k3s, the command line wins
/// over the file, and the file over the variables. k3s's own file is read only when it is named:
/// it may point to a live datastore and kubeconfig.
pub(crate) fn prepend_flags(
    default_file: &str,
    mut arguments: Vec<OsString>,
    flags: &[&'static [Flag]],
) -> Result<Vec<OsString>> {
    let words: Vec<String> =
        arguments.iter().skip(1).map(|word| word.to_string_lossy().into()).collect();
    let syntax = isopod_command::Syntax::new(isopod_command::Dialect::Pflag);
    // The caller parses again, and reports a mistake or prints help.
    let Ok(given) = isopod_command::parse(syntax, flags, &words, true) else {
        return Ok(arguments);
    };
    // With a kubeconfig, `isopod agent` is a child that got all its flags, or another cluster's node.
    if given.given("kubeconfig") && !given.given("config") {
        return Ok(arguments);
    }
    let file = find(given.get("config"), &[default_file]);
    let mut settings = file.as_deref().map(read).transpose()?.unwrap_or_default();
    let is_flag = |key: &str| flags.iter().copied().flatten().any(|flag| flag.long == key);
    if let Some(file) = file {
        for key in settings.keys().filter(|key| !is_flag(key)) {
            warn(&format!("{}: ignoring the unsupported key {key:?}", file.display()));
        }
    }
    // A token and its file are one setting.
    let spellings = |key: &str| {
        let base = key.strip_suffix("-file").filter(|base| base.ends_with("token")).unwrap_or(key);
        [base.to_owned(), format!("{base}-file")]
    };
    for (key, name) in VARIABLES {
        if !spellings(key).iter().any(|key| settings.contains_key(key)) {
            settings.extend(variable(name).map(|value| (key.to_string(), vec![value])));
        }
    }
    settings.retain(|key, _| is_flag(key) && !spellings(key).iter().any(|key| given.given(key)));
    let inserted = settings.iter().flat_map(|(key, values)| {
        values.iter().map(move |value| OsString::from(format!("--{key}={value}")))
    });
    arguments.splice(1..1, inserted);
    Ok(arguments)
}

/// Returns the data directory of a server or agent, for a command that works on its files:
/// `--data-dir`, or else the one in its configuration file, or else the default.
pub(crate) fn data_directory(flags: &Parsed, default_files: &[&str]) -> Result<PathBuf> {
    if !flags.given("data-dir")
        && let Some(file) = find(None, default_files)
        && let Some(directory) = read(&file)?.remove("data-dir").and_then(|mut all| all.pop())
    {
        // The server resolves it from its own working directory, which is unknown here.
        ensure!(
            Path::new(&directory).is_absolute(),
            "{}: data-dir is a relative path; name the directory with --data-dir",
            file.display()
        );
        return Ok(directory.into());
    }
    crate::process::data_directory(flags)
}

/// Returns the file that `--config` or its variable names, or else the first default that is there.
fn find(given: Option<&str>, default_files: &[&str]) -> Option<PathBuf> {
    let named = given.map(String::from).or_else(|| variable("CONFIG_FILE"));
    let is_present = |file: &PathBuf| may_exist(file) || may_exist(&drop_in_directory(file));
    named.map(PathBuf::from).or_else(|| default_files.iter().map(PathBuf::from).find(is_present))
}

fn drop_in_directory(file: &Path) -> PathBuf {
    let mut name = file.as_os_str().to_owned();
    name.push(".d");
    name.into()
}

/// Returns whether a path is worth reading, which reports any fault. One that this user may not
/// look for belongs to root's server, and must not keep the user from running another.
fn may_exist(path: &Path) -> bool {
    state::exists(path).unwrap_or_else(|error| error.source.kind() != ErrorKind::PermissionDenied)
}

fn warn(warning: &str) {
    // A closed stderr must not keep the command from running.
    writeln!(std::io::stderr(), "isopod: warning: {warning}").ok();
}

/// Returns the YAML files in `FILE.d`, in the order in which they apply.
fn drop_ins(file: &Path) -> Result<Vec<PathBuf>> {
    let directory = drop_in_directory(file);
    let cannot_read = || format!("cannot read {}", directory.display());
    let entries = match std::fs::read_dir(&directory) {
        Ok(entries) => entries,
        Err(error) => match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => return Ok(Vec::new()),
            // `isopod cluster add` creates it for root alone.
            ErrorKind::PermissionDenied => {
                warn(&format!("{}: {error}", cannot_read()));
                return Ok(Vec::new());
            }
            _ => return Err(error).with_context(cannot_read),
        },
    };

    let mut files = Vec::new();
    for entry in entries {
        let path = entry.with_context(cannot_read)?.path();
        if path.extension().is_some_and(|extension| extension == "yaml" || extension == "yml") {
            files.push(path);
        }
    }
    files.sort();
    Ok(files)
}

fn read(file: &Path) -> Result<BTreeMap<String, Vec<String>>> {
    let mut files = drop_ins(file)?;
    // The file itself may be missing if it has drop-ins.
    if files.is_empty() || state::exists(file)? {
        files.insert(0, file.to_owned());
    }

    let mut settings = BTreeMap::new();
    for file in files {
        let text = isopod_base::text::read(&file)
            .with_context(|| format!("cannot read {}", file.display()))?;
        merge(&mut settings, &text).with_context(|| file.display().to_string())?;
    }
    Ok(settings)
}

/// Adds a file's settings. `key` replaces earlier values, and `key+` appends to them.
pub(crate) fn merge(settings: &mut BTreeMap<String, Vec<String>>, text: &str) -> Result<()> {
    let document = isopod_yaml::parse_one(text, &isopod_yaml::Options::kubernetes())?;
    let members = match document.to_json()? {
        Value::Object(members) => members,
        Value::Null => return Ok(()),
        _ => bail!("expected a mapping of flag names to values"),
    };
    for (key, value) in members {
        let values = settings.entry(key.trim_end_matches('+').to_owned()).or_default();
        if !key.ends_with('+') {
            values.clear();
        }
        for item in value.as_array().map_or(std::slice::from_ref(&value), Vec::as_slice) {
            match item {
                Value::Null => {}
                Value::String(text) => values.push(text.clone()),
                // YAML reads an unquoted 0644 as the number 420, and an unquoted 644 as itself.
                Value::Number(number) if key == "write-kubeconfig-mode" => {
                    let is_octal = document.get(&key).is_some_and(has_leading_zero);
                    values.push(match number.as_u64() {
                        Some(mode) if is_octal => format!("{mode:o}"),
                        _ => number.to_string(),
                    })
                }
                Value::Number(_) | Value::Bool(_) => values.push(item.to_string()),
                _ => bail!("{key}: expected a string, a number, a boolean or a list of them"),
            }
        }
    }
    Ok(())
}

/// Returns whether a value, or the last of a list, is written as `0644` and `0o644` are.
fn has_leading_zero(node: &isopod_yaml::Node) -> bool {
    let scalar = node.items().last().unwrap_or(node);
    scalar.text().is_some_and(|spelling| spelling.starts_with('0'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_files_replace_or_append() -> Result<()> {
        let mut settings = BTreeMap::new();
        merge(&mut settings, "tls-san: [a]\ndisable: x\nwrite-kubeconfig-mode: 0644\ndebug: true")?;
        merge(&mut settings, "tls-san+: b\ndisable: [z]")?;
        merge(&mut settings, "# nothing")?;
        let shown: Vec<_> =
            settings.iter().map(|(key, values)| format!("{key}={}", values.join(","))).collect();
        assert_eq!(shown, ["debug=true", "disable=z", "tls-san=a,b", "write-kubeconfig-mode=644"]);
        assert!(merge(&mut settings, "- a").is_err() && merge(&mut settings, "a: {b: c}").is_err());
        Ok(())
    }

    #[test]
    fn drop_ins_that_cannot_be_listed_are_not_skipped() -> Result<()> {
        let directory = isopod_testkit::temp_dir("config")?;
        let file = directory.path().join("server.yaml");
        std::fs::write(&file, "debug: true")?;
        assert_eq!(read(&file)?.len(), 1);

        std::os::unix::fs::symlink(drop_in_directory(&file), drop_in_directory(&file))?;
        assert!(read(&file).is_err());
        Ok(())
    }

    #[test]
    fn the_kubeconfig_mode_is_read_as_it_is_written() -> Result<()> {
        for (text, expected) in
            [("640", "640"), ("0640", "640"), ("0o640", "640"), ("400\nnode-name: web-0620", "400")]
        {
            let mut settings = BTreeMap::new();
            merge(&mut settings, &format!("write-kubeconfig-mode: {text}"))?;
            assert_eq!(settings["write-kubeconfig-mode"], [expected], "{text}");
        }
        Ok(())
    }

    #[test]
    fn the_data_directory_is_the_configured_one_unless_given() -> Result<()> {
        let directory = isopod_testkit::temp_dir("config")?;
        let missing = directory.path().join("server.yaml").display().to_string();
        let file = directory.path().join("agent.yaml").display().to_string();

        for (text, flag, expected) in [
            ("data-dir: /a", None, Some(PathBuf::from("/a"))),
            ("data-dir: /a", Some("--data-dir=/b"), Some(PathBuf::from("/b"))),
            ("debug: true", None, Some(isopod_kube_client::default_data_directory())),
            ("data-dir: a", None, None),
            ("- no mapping", None, None),
        ] {
            std::fs::write(&file, text)?;
            let syntax = isopod_command::Syntax::new(isopod_command::Dialect::Pflag);
            let words = Vec::from_iter(flag.map(String::from));
            let flags =
                isopod_command::parse(syntax, crate::server::FLAGS, &words, true).expect("parses");
            let found = data_directory(&flags, &[missing.as_str(), file.as_str()]);
            assert_eq!(found.ok(), expected, "{text}");
        }
        Ok(())
    }
}
