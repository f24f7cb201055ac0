//! The shared files `~/.aws/config` and `~/.aws/credentials`.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use crate::Failure;
use crate::arguments::{Arguments, expand_home, variable};

/// The settings of one section. An indented setting is named `PARENT.NAME`.
pub(crate) type Section = BTreeMap<String, String>;

/// The sections of all shared files, and the selected profile.
pub(crate) struct SharedConfig {
    /// Sections by their header in the `config` file, such as `profile prod` or `sso-session work`.
    sections: BTreeMap<String, Section>,
    /// The profile that the `profile` argument names. It wins over keys in the environment.
    pub explicit_profile: Option<String>,
    pub profile: String,
}

impl SharedConfig {
    pub(crate) fn load(settings: &mut impl Arguments) -> Result<Self, Failure> {
        let mut config_files = settings.list("shared_config_files");
        if config_files.is_empty() {
            let path = variable("AWS_SHARED_CONFIG_FILE").or_else(|| variable("AWS_CONFIG_FILE"));
            config_files.push(path.unwrap_or_else(|| "~/.aws/config".into()));
        }
        let mut credentials_files = settings.list("shared_credentials_files");
        let single = settings.text("shared_credentials_file", &["AWS_SHARED_CREDENTIALS_FILE"]);
        if credentials_files.is_empty() {
            credentials_files.push(single.unwrap_or_else(|| "~/.aws/credentials".into()));
        }

        let explicit_profile = settings.text("profile", &[]);
        let profile = explicit_profile
            .clone()
            .or_else(|| variable("AWS_PROFILE"))
            .or_else(|| variable("AWS_DEFAULT_PROFILE"))
            .unwrap_or_else(|| "default".into());

        // Later files win, and in a credentials file every header is the bare name of a profile.
        let mut shared = Self { sections: BTreeMap::new(), explicit_profile, profile };
        for path in &config_files {
            shared.read(path, |header| header == "default")?;
        }
        for path in &credentials_files {
            shared.read(path, |_| true)?;
        }
        Ok(shared)
    }

    fn read(&mut self, path: &str, is_profile_name: fn(&str) -> bool) -> Result<(), Failure> {
        let text = match isopod_base::text::read(expand_home(path)) {
            Ok(text) => text,
            // The SDKs skip such files too: a container often has a home that it cannot read.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::NotADirectory
                ) =>
            {
                return Ok(());
            }
            Err(error) => return Err(format!("cannot read {path}: {error}").into()),
        };

        // In a config file, `[profile default]` hides `[default]`, whichever comes first.
        let mut sections = parse(&text);
        let has_prefixed_default = sections.iter().any(|(header, _)| header == "profile default");
        if has_prefixed_default && !is_profile_name("profile default") {
            sections.retain(|(header, _)| header != "default");
        }

        for (header, section) in sections {
            let header =
                if is_profile_name(&header) { format!("profile {header}") } else { header };
            self.sections.entry(header).or_default().extend(section);
        }
        Ok(())
    }

    pub(crate) fn section(&self, kind: &str, name: &str) -> Option<&Section> {
        self.sections.get(&format!("{kind} {name}"))
    }

    /// Returns a setting of the selected profile.
    pub(crate) fn setting(&self, name: &str) -> Option<String> {
        self.section("profile", &self.profile)?.get(name).cloned()
    }

    pub(crate) fn endpoint(&self, service: &str) -> Option<String> {
        let services = self.setting("services").and_then(|name| self.section("services", &name));
        let own = services.and_then(|services| services.get(&format!("{service}.endpoint_url")));
        own.cloned().or_else(|| self.setting("endpoint_url"))
    }
}

fn parse(text: &str) -> Vec<(String, Section)> {
    let mut sections: Vec<(String, Section)> = Vec::new();
    let mut parent = None;
    for line in text.lines() {
        let content = without_comment(line).trim();
        if let Some((header, _)) = content.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            let words: Vec<_> = header.split_whitespace().collect();
            sections.push((words.join(" "), Section::new()));
            parent = None;
            continue;
        }

        let Some(((name, value), (_, section))) = content.split_once('=').zip(sections.last_mut())
        else {
            continue;
        };
        let name = name.trim().to_lowercase();
        let value = unquoted(value.trim()).to_owned();
        if let Some(parent) = parent.as_ref().filter(|_| line.starts_with([' ', '\t'])) {
            section.insert(format!("{parent}.{name}"), value);
        } else if value.is_empty() {
            parent = Some(name);
        } else {
            parent = None;
            section.insert(name, value);
        }
    }
    sections
}

/// Cuts off a comment, which starts a line or follows white space.
fn without_comment(line: &str) -> &str {
    let mut markers = line.match_indices(['#', ';']).map(|(at, _)| at);
    let start = markers.find(|at| *at == 0 || line[..*at].ends_with([' ', '\t']));
    &line[..start.unwrap_or(line.len())]
}

fn unquoted(value: &str) -> &str {
    let inner = |quote| {
        value.strip_prefix(quote)?.strip_suffix(quote).filter(|inner| !inner.contains(quote))
    };
    inner('"').or_else(|| inner('\'')).unwrap_or(value)
}
