//! Tokens for registries, and the logins of `.netrc` for other downloads.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};

use crate::settings::{config_directory, home, variable};
use crate::{CliConfig, InstallError, platform};

/// The file in the configuration directory in which `login` stores tokens.
pub(crate) const STORE_FILE: &str = "credentials.tfrc.json";

#[derive(Default)]
pub(crate) struct Credentials {
    /// Tokens from configuration files, by host in lower case.
    pub tokens: BTreeMap<String, String>,
    pub helper: Option<Helper>,
}

/// A `credentials_helper`: the program `terraform-credentials-NAME` in a plugin directory.
pub(crate) struct Helper {
    program_name: String,
    arguments: Vec<String>,
}

impl Credentials {
    /// Returns the token from `TF_TOKEN_host`, a configuration file or the helper, in this order.
    pub(crate) fn token(&self, host: &str) -> Result<Option<String>, InstallError> {
        let host = host.to_lowercase();
        let from_environment = std::env::vars_os().find_map(|(name, value)| {
            let named =
                name.to_str()?.strip_prefix("TF_TOKEN_")?.replace("__", "-").replace('_', ".");
            value.into_string().ok().filter(|_| named.to_lowercase() == host)
        });
        match (from_environment.or_else(|| self.tokens.get(&host).cloned()), &self.helper) {
            (None, Some(helper)) => {
                let answer: Json = serde_json::from_slice(&helper.run("get", &host, "")?)
                    .map_err(|_| InstallError::HelperOutput(helper.program_name.to_string()))?;
                Ok(answer["token"].as_str().map(Into::into))
            }
            (token, _) => Ok(token),
        }
    }
}

impl CliConfig {
    /// Stores or removes the token of a host, and returns the name of the helper or file that has it.
    pub fn store_token(&self, host: &str, token: Option<&str>) -> Result<String, InstallError> {
        let path = config_directory().join(STORE_FILE);
        let mut document = match isopod_base::text::read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => json!({}),
            text => serde_json::from_str(&text?)?,
        };
        let hosts = document
            .as_object_mut()
            .and_then(|document| document.entry("credentials").or_insert(json!({})).as_object_mut())
            .ok_or_else(|| InstallError::NoCredentials(path.clone()))?;

        let was_stored = hosts.remove(host).is_some();
        if !was_stored && self.credentials.tokens.contains_key(host) {
            return Err(InstallError::Settings(
                "the CLI configuration has a credentials block for this host; edit that instead",
            ));
        }
        let entry = token.map(|token| json!({"token": token}));
        if let Some(helper) = self.credentials.helper.as_ref().filter(|_| !was_stored) {
            match entry {
                Some(entry) => helper.run("store", host, &entry.to_string())?,
                None => helper.run("forget", host, "")?,
            };
            return Ok(helper.program_name.clone());
        }

        hosts.extend(entry.map(|entry| (host.to_owned(), entry)));
        std::fs::create_dir_all(config_directory())?;
        isopod_base::files::replace(&path, format!("{document:#}\n").as_bytes(), 0o600)?;
        Ok(path.display().to_string())
    }
}

impl Helper {
    pub(crate) fn new(name: &str, arguments: Vec<String>) -> Self {
        Self { program_name: format!("terraform-credentials-{name}"), arguments }
    }

    fn program(&self) -> Option<PathBuf> {
        let mut bases = vec![home().join(".terraform.d/plugins")];
        bases.extend(
            variable("XDG_DATA_HOME").map(|base| PathBuf::from(base).join("opentofu/plugins")),
        );
        let directories = bases.into_iter().flat_map(|base| [base.join(platform()), base]);
        let files = directories.flat_map(std::fs::read_dir).flatten().flatten();

        let matching = files.filter(|file| {
            let name = file.file_name().to_string_lossy().into_owned();
            name.strip_prefix(&self.program_name)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with("_v"))
        });
        matching.map(|file| file.path()).max()
    }

    fn run(&self, action: &str, host: &str, input: &str) -> Result<Vec<u8>, InstallError> {
        let name = &self.program_name;
        let program = self.program().ok_or_else(|| InstallError::NoHelper(name.to_string()))?;
        let mut child = Command::new(program)
            .args(&self.arguments)
            .args([action, host])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(|cause| InstallError::CannotRun { program: name.to_string(), cause })?;
        if let Some(mut stdin) = child.stdin.take() {
            // A helper that does not read its input reports its reason through its status.
            stdin.write_all(input.as_bytes()).ok();
        }

        let output = child.wait_with_output()?;
        if !output.status.success() {
            return Err(InstallError::program_failed(name, &output.stderr));
        }
        Ok(output.stdout)
    }
}

/// Returns the login and password for a host from `$NETRC` or `~/.netrc`.
pub(crate) fn netrc_login(host: &str, authority: &str) -> Option<(String, String)> {
    let path = variable("NETRC").map_or_else(|| home().join(".netrc"), PathBuf::from);
    let text = isopod_base::text::read(path).ok()?;
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let mut words = lines.flat_map(str::split_whitespace);

    // The first entry that matches counts, and `default`, which matches all, comes last.
    let mut found: Option<(String, String)> = None;
    while let Some(keyword) = words.next() {
        match (keyword, &mut found) {
            ("machine" | "default", Some(_)) => break,
            ("default", None) => found = Some(Default::default()),
            ("machine", None) => {
                found = words
                    .next()
                    .filter(|name| [host, authority].contains(name))
                    .map(|_| Default::default());
            }
            ("login", Some((login, _))) => *login = words.next()?.into(),
            ("password", Some((_, password))) => *password = words.next()?.into(),
            ("login" | "password" | "account", _) => drop(words.next()),
            _ => {}
        }
    }
    found
}
