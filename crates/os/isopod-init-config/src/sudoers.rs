//! The subset of sudoers(5) that the host's `sudo` obeys. It does no IO.
//!
//! As in sudo, the last rule that matches decides. A line that is not understood grants nothing. It
//! might have been meant as a restriction, so it also withdraws the rights of the users that it
//! may concern: a rule those of earlier rules, and a `Defaults` line all of them.

/// The main file.
pub const SUDOERS: &str = "/etc/sudoers";
/// The only directory that the main file can include.
pub const SUDOERS_DIRECTORY: &str = "/etc/sudoers.d";

/// The help of `sudo`. An init that lacks this text has no set-user-ID mode.
pub const SUDO_USAGE: &str = "\
usage: sudo [-EHn] [-u USER] [-i | -s] [NAME=VALUE...] [COMMAND [ARGUMENT...]]
       sudo -l | -v | -k

Run a command as root or another user, if a NOPASSWD rule in /etc/sudoers allows it.
";

/// Settings that describe what this `sudo` does anyway.
const BUILT_IN_DEFAULTS: &str =
    "always_set_home env_reset !lecture !requiretty !use_pty !visiblepw !pwfeedback !insults";
/// Settings that can be ignored without granting more, with or without a `!` or a value.
const HARMLESS_DEFAULTS: &str = "always_query_group_plugin authenticate badpass_message editor \
    env_keep env_reset fqdn insults lecture mail_badpass match_group_by_gid passprompt passwd_timeout \
    passwd_tries pwfeedback secure_path setenv timestamp_timeout timestamp_type \
    tty_tickets visiblepw";

/// The rules of all files.
#[derive(Debug, Default)]
pub struct Sudoers {
    rules: Vec<Rule>,
    /// The users to whom a `Defaults` line applies that cannot be enforced.
    blocked: Vec<(Vec<Member>, Place)>,
    /// The lines that are not honoured, and the consequences.
    pub warnings: Vec<(Place, String)>,
    /// The paths of the files that were read.
    pub files: Vec<String>,
}

/// A line of a file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Place {
    /// The file's path.
    pub file: String,
    /// The line's number, from 1.
    pub line: usize,
}

/// A user, with the names of all its groups.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    /// The login name.
    pub name: String,
    /// The primary and supplementary groups.
    pub groups: Vec<String>,
}

/// The permission to run a command.
#[derive(Debug, PartialEq, Eq)]
pub struct Grant {
    /// The program to execute. If the rule names one, this is the rule's path and not the user's.
    pub program: String,
    /// Whether the user may choose the environment.
    pub may_set_environment: bool,
}

/// The reason why a command may not run.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denial {
    /// No rule matches.
    #[error("no rule in {SUDOERS} allows it")]
    NoRule,
    /// The matching rule lacks `NOPASSWD:`.
    #[error("a password is required, and this host asks for none: add NOPASSWD: to {0}")]
    Password(Place),
    /// A line that is not understood may concern the user.
    #[error("{0} is not supported, and may be a restriction")]
    Unsupported(Place),
}

/// The part of a rule that is not understood.
#[derive(Debug, thiserror::Error)]
enum RuleError {
    #[error("users must be names, %groups or ALL")]
    Users,
    #[error("the target users must be names, %groups or ALL")]
    TargetUsers,
    #[error("the {0} is missing")]
    Missing(char),
    #[error("the host must be ALL")]
    Host,
    #[error("{0}: is not supported")]
    Tag(String),
    #[error("the command {0:?} is not supported")]
    Command(String),
}

#[derive(Debug)]
struct Rule {
    place: Place,
    text: String,
    users: Vec<Member>,
    /// `None` if the rest of the line is not understood.
    rights: Option<Rights>,
}

#[derive(Debug)]
struct Rights {
    run_as: Vec<Member>,
    commands: Vec<CommandSpec>,
}

#[derive(Debug)]
enum Member {
    All,
    User(String),
    Group(String),
}

#[derive(Debug)]
struct CommandSpec {
    /// `None` for `ALL`.
    program: Option<String>,
    arguments: Arguments,
    needs_password: bool,
    may_set_environment: bool,
}

#[derive(Debug)]
enum Arguments {
    Any,
    None,
    /// A pattern for all arguments, joined by spaces.
    Pattern(String),
}

impl Sudoers {
    /// Parses the main file. `directory` holds the names and texts of the files that it may include.
    #[must_use]
    pub fn parse(main: &str, directory: &[(String, String)]) -> Self {
        let mut included: Vec<_> = directory.iter().filter(|(name, _)| is_included(name)).collect();
        included.sort();

        let mut sudoers = Self { files: vec![SUDOERS.into()], ..Self::default() };
        for (place, line) in logical_lines(SUDOERS, main) {
            let words: Vec<_> = line.split_ascii_whitespace().collect();
            if !matches!(words[..], ["@includedir" | "#includedir", SUDOERS_DIRECTORY]) {
                sudoers.add_line(place, &line);
                continue;
            }
            for (name, text) in &included {
                let path = format!("{SUDOERS_DIRECTORY}/{name}");
                for (place, line) in logical_lines(&path, text) {
                    sudoers.add_line(place, &line);
                }
                sudoers.files.push(path);
            }
        }
        sudoers
    }

    /// Decides whether `user` may run a program as `target`.
    pub fn decide(
        &self,
        user: &Identity,
        target: &Identity,
        program: &str,
        arguments: &[String],
    ) -> Result<Grant, Denial> {
        for rule in self.rules_of(user)?.rev() {
            let Some(rights) = &rule.rights else {
                return Err(Denial::Unsupported(rule.place.clone()));
            };
            let command = rights.commands.iter().rfind(|spec| spec.matches(program, arguments));
            let Some(command) = command.filter(|_| includes(&rights.run_as, target)) else {
                continue;
            };
            if command.needs_password {
                return Err(Denial::Password(rule.place.clone()));
            }
            return Ok(Grant {
                program: command.program.clone().unwrap_or_else(|| program.into()),
                may_set_environment: command.may_set_environment,
            });
        }
        Err(Denial::NoRule)
    }

    /// Returns the lines that are in force for a user, if one of them needs no password.
    pub fn list(&self, user: &Identity) -> Result<Vec<&str>, Denial> {
        let mut lines = Vec::new();
        let mut outcome = Err(Denial::NoRule);
        for rule in self.rules_of(user)? {
            let Some(rights) = &rule.rights else {
                lines.clear();
                outcome = Err(Denial::Unsupported(rule.place.clone()));
                continue;
            };
            lines.push(rule.text.as_str());
            if rights.commands.iter().any(|command| !command.needs_password) {
                outcome = Ok(());
            } else if outcome.is_err() {
                outcome = Err(Denial::Password(rule.place.clone()));
            }
        }
        outcome.map(|()| lines)
    }

    fn rules_of<'a>(
        &'a self,
        user: &Identity,
    ) -> Result<impl DoubleEndedIterator<Item = &'a Rule>, Denial> {
        match self.blocked.iter().find(|(users, _)| includes(users, user)) {
            Some((_, place)) => Err(Denial::Unsupported(place.clone())),
            None => Ok(self.rules.iter().filter(|rule| includes(&rule.users, user))),
        }
    }

    fn add_line(&mut self, place: Place, line: &str) {
        let keyword = line.split_ascii_whitespace().next().unwrap_or_default();
        if let Some(rest) = line.strip_prefix("Defaults") {
            self.add_defaults(place, rest);
        } else if ["User", "Runas", "Host", "Cmnd", "Cmd"]
            .iter()
            .any(|kind| keyword.strip_suffix("_Alias") == Some(kind))
        {
            // A definition restricts nothing by itself, and a line that uses it is not understood.
            self.warnings.push((place, "aliases are not supported".into()));
        } else if line.starts_with("@include") || line.starts_with("#include") {
            // The file could hold any `Defaults`.
            let reason = format!("only {SUDOERS} can include, and only {SUDOERS_DIRECTORY}");
            self.block(None, place, &reason);
        } else {
            self.add_rule(place, line);
        }
    }

    fn add_rule(&mut self, place: Place, line: &str) {
        let (users, rest) = split_members(line);
        let rights = match users {
            Some(_) => parse_rights(rest),
            None => Err(RuleError::Users),
        };

        let mut warn = |message| self.warnings.push((place.clone(), message));
        let is_for_root = matches!(users.as_deref(), Some([Member::User(name)]) if name == "root");
        match &rights {
            Err(reason) => warn(format!(
                "{reason}; the rule grants nothing, and withdraws earlier rules from {}",
                if users.is_some() { "its users" } else { "all users" }
            )),
            Ok(rights)
                if !is_for_root && rights.commands.iter().any(|spec| spec.needs_password) =>
            {
                warn("sudo asks for no password here, so it refuses what lacks NOPASSWD:".into());
            }
            Ok(_) => {}
        }

        let users = users.unwrap_or_else(|| vec![Member::All]);
        self.rules.push(Rule { place, text: line.into(), users, rights: rights.ok() });
    }

    /// Reads what follows the word `Defaults`.
    fn add_defaults(&mut self, place: Place, text: &str) {
        let (users, settings) = match text.strip_prefix(':') {
            Some(rest) => split_members(rest),
            None if text.starts_with([' ', '\t']) => (None, text),
            None => return self.block(None, place, "Defaults can only be limited to users"),
        };

        let mut is_quoted = false;
        let is_separator = |letter| {
            is_quoted ^= letter == '"';
            letter == ',' && !is_quoted
        };
        for setting in settings.split(is_separator).map(str::trim) {
            let name = setting.split(['=', '+', '-']).next().unwrap_or_default();
            let name = name.trim().trim_start_matches('!');
            if BUILT_IN_DEFAULTS.split(' ').any(|known| known == setting) {
                continue;
            }
            // A backslash or an open quote could hide further settings in this one.
            let is_plain = !setting.contains('\\') && setting.matches('"').count() % 2 == 0;
            if !is_plain || !HARMLESS_DEFAULTS.split(' ').any(|known| known == name) {
                return self.block(users, place, &format!("Defaults {setting} is not supported"));
            }
            self.warnings.push((place.clone(), format!("Defaults {setting} is ignored")));
        }
    }

    /// Refuses every command of some users, or of all.
    fn block(&mut self, users: Option<Vec<Member>>, place: Place, reason: &str) {
        let whom = if users.is_some() { "its users" } else { "all users but root" };
        self.warnings.push((place.clone(), format!("{reason}; sudo refuses {whom}")));
        self.blocked.push((users.unwrap_or_else(|| vec![Member::All]), place));
    }
}

/// Tests whether sudo reads a file of this name from an included directory.
#[must_use]
pub fn is_included(name: &str) -> bool {
    !name.contains('.') && !name.ends_with('~')
}

impl std::fmt::Display for Place {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "line {} of {}", self.line, self.file)
    }
}

impl CommandSpec {
    /// Compares paths as text, so that no file of the user's choice is looked at as root.
    fn matches(&self, program: &str, arguments: &[String]) -> bool {
        let Some(own) = &self.program else { return true };
        without_usr(own) == without_usr(program)
            && match &self.arguments {
                Arguments::Any => true,
                Arguments::None => arguments.is_empty(),
                Arguments::Pattern(pattern) => {
                    crate::pattern::matches(pattern, &arguments.join(" "))
                }
            }
    }
}

/// On the host, `/usr/bin` and `/usr/sbin` hold the same programs as `/bin` and `/sbin`.
fn without_usr(path: &str) -> &str {
    let short = path.strip_prefix("/usr").unwrap_or(path);
    if short.starts_with("/bin/") || short.starts_with("/sbin/") { short } else { path }
}

fn includes(members: &[Member], identity: &Identity) -> bool {
    members.iter().any(|member| match member {
        Member::All => true,
        Member::User(name) => *name == identity.name,
        Member::Group(name) => identity.groups.contains(name),
    })
}

/// Returns the lines that are not empty, without comments and with continuation lines joined.
fn logical_lines(file: &str, text: &str) -> Vec<(Place, String)> {
    let mut lines: Vec<(Place, String)> = Vec::new();
    let mut is_continued = false;
    for (index, line) in text.lines().enumerate() {
        if !is_continued {
            lines.push((Place { file: file.into(), line: index + 1 }, String::new()));
        }
        let code = without_comment(line);
        // An escaped backslash continues nothing. The next line could be a restriction.
        let backslashes = code.trim_end().bytes().rev().take_while(|&byte| byte == b'\\').count();
        let has_continuation = backslashes % 2 == 1 && code.len() == line.len();
        let head = code.trim_end().strip_suffix('\\').filter(|_| has_continuation);
        is_continued = head.is_some();
        if let Some((_, joined)) = lines.last_mut() {
            *joined = format!("{joined} {}", head.unwrap_or(code)).trim().into();
        }
    }
    lines.retain(|(_, line)| !line.is_empty());
    lines
}

/// A `#` starts a comment, except in `#include`, and before a number, which is a user's id.
fn without_comment(line: &str) -> &str {
    let Some((code, rest)) = line.split_once('#') else { return line };
    let keyword = rest.split([' ', '\t']).next().unwrap_or_default();
    let is_include = code.trim().is_empty() && matches!(keyword, "include" | "includedir");
    let number = rest.strip_prefix('-').unwrap_or(rest);
    if is_include || number.starts_with(|letter: char| letter.is_ascii_digit()) {
        line
    } else {
        code
    }
}

/// Splits off a leading list of users, which is `None` if it is not understood.
fn split_members(text: &str) -> (Option<Vec<Member>>, &str) {
    let is_end = |&(index, _): &(usize, &str)| {
        !text[..index].trim_end().ends_with(',') && !text[index..].trim_start().starts_with(',')
    };
    let end = text.match_indices([' ', '\t']).find(is_end).map_or(text.len(), |(index, _)| index);
    (parse_members(&text[..end]), &text[end..])
}

fn parse_members(list: &str) -> Option<Vec<Member>> {
    let is_name = |name: &str| {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        !name.is_empty() && name.bytes().all(is_allowed)
    };
    let member = |word: &str| match word.strip_prefix('%') {
        Some(group) => is_name(group).then(|| Member::Group(group.into())),
        None if word == "ALL" => Some(Member::All),
        // A name in capitals is an alias.
        None if !word.contains(|letter: char| letter.is_ascii_lowercase()) => None,
        None => is_name(word).then(|| Member::User(word.into())),
    };
    list.split(',').map(str::trim).map(member).collect()
}

/// Parses `ALL = (USERS : GROUPS) TAG: COMMAND, TAG: COMMAND`.
fn parse_rights(text: &str) -> Result<Rights, RuleError> {
    let (host, mut text) = text.split_once('=').ok_or(RuleError::Missing('='))?;
    if host.trim() != "ALL" {
        return Err(RuleError::Host);
    }

    let mut run_as = vec![Member::User("root".into())];
    if let Some(rest) = text.trim_start().strip_prefix('(') {
        let (list, rest) = rest.split_once(')').ok_or(RuleError::Missing(')'))?;
        // The groups only concern `sudo -g`, which does not exist here.
        let (users, groups) = list.split_once(':').unwrap_or((list, "ALL"));
        let members = parse_members(groups).and(parse_members(users));
        run_as = members.ok_or(RuleError::TargetUsers)?;
        text = rest;
    }

    // A tag also holds for the commands that follow.
    let mut needs_password = true;
    let mut may_set_environment = None;
    let mut commands = Vec::new();
    for item in text.split(',') {
        let mut tags = item.split(':');
        let command = tags.next_back().unwrap_or_default();
        for tag in tags {
            match tag.trim() {
                tag @ ("PASSWD" | "NOPASSWD") => needs_password = tag == "PASSWD",
                tag @ ("SETENV" | "NOSETENV") => may_set_environment = Some(tag == "SETENV"),
                tag => return Err(RuleError::Tag(tag.into())),
            }
        }
        let (program, arguments) = parse_command(command)?;
        let may_set_environment = may_set_environment.unwrap_or(program.is_none());
        commands.push(CommandSpec { program, arguments, needs_password, may_set_environment });
    }
    Ok(Rights { run_as, commands })
}

/// Parses `ALL`, or an absolute path with optional arguments.
fn parse_command(text: &str) -> Result<(Option<String>, Arguments), RuleError> {
    let consists_of = |word: &str, others: &[u8]| {
        word.bytes().all(|byte| byte.is_ascii_alphanumeric() || others.contains(&byte))
    };
    let is_path =
        |word: &str| word.starts_with('/') && !word.ends_with('/') && consists_of(word, b"/._-+@");
    let is_pattern = |word: &&str| *word != "=" && consists_of(word, b"/._-+@%=*?");

    let words: Vec<_> = text.split_ascii_whitespace().collect();
    match words[..] {
        ["ALL"] => Ok((None, Arguments::Any)),
        [path] if is_path(path) => Ok((Some(path.into()), Arguments::Any)),
        [path, "\"\""] if is_path(path) => Ok((Some(path.into()), Arguments::None)),
        [path, ref patterns @ ..] if is_path(path) && patterns.iter().all(is_pattern) => {
            Ok((Some(path.into()), Arguments::Pattern(patterns.join(" "))))
        }
        _ => Err(RuleError::Command(text.trim().into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the outcome of `TARGET PROGRAM ARGUMENTS` for the user `al` of the group `ops`.
    fn decide(text: &str, request: &str) -> String {
        let words: Vec<String> = request.split(' ').map(Into::into).collect();
        let user = Identity { name: "al".into(), groups: vec!["ops".into()] };
        let target = Identity { name: words[0].clone(), groups: Vec::new() };
        match Sudoers::parse(text, &[]).decide(&user, &target, &words[1], &words[2..]) {
            Ok(Grant { program, may_set_environment: true }) => format!("{program} with -E"),
            Ok(Grant { program, .. }) => program,
            Err(Denial::NoRule) => "no".into(),
            Err(Denial::Password(_)) => "password".into(),
            Err(Denial::Unsupported(_)) => "unsupported".into(),
        }
    }

    #[test]
    fn the_last_matching_rule_decides() {
        for (text, request, expected) in [
            ("al ALL=(ALL) NOPASSWD:ALL", "bo ./a", "./a with -E"),
            ("bo, %ops\tALL = (ALL : ALL) NOPASSWD : ALL # a", "bo /a", "/a with -E"),
            ("ALL ALL=NOPASSWD: NOSETENV: ALL", "root /a", "/a"),
            ("bo,%al,ops ALL=(ALL) NOPASSWD: ALL", "root /a", "no"),
            ("# al ALL=(ALL) NOPASSWD: ALL", "root /a", "no"),
            ("al ALL=NOPASSWD: ALL", "bo /a", "no"),
            ("al ALL=(bo, cy) NOPASSWD: ALL", "root /a", "no"),
            ("al ALL=(bo:ALL) NOPASSWD: ALL", "root /a", "no"),
            ("al ALL=(ALL) ALL", "root /a", "password"),
            ("al ALL=NOPASSWD: ALL\n%ops ALL=ALL", "root /a", "password"),
            ("%ops ALL=ALL\nal ALL=NOPASSWD: /a", "root /a b", "/a"),
            ("al ALL=NOPASSWD: /a, \\\n /b, PASSWD: /c, /d", "root /b", "/b"),
            ("al ALL=NOPASSWD: /a, /b, PASSWD: /c, /d", "root /d", "password"),
            ("al ALL=NOPASSWD: /a # \\\nbo ALL=/b", "root /a", "/a"),
            ("al ALL=NOPASSWD:SETENV: /bin/a", "root /usr/bin/a", "/bin/a with -E"),
            ("al ALL=NOPASSWD: /bin/a", "root /tmp/bin/a", "no"),
            ("al ALL=NOPASSWD: /bin/a", "root /bin/../tmp/a", "no"),
            ("al ALL=NOPASSWD: /opt/a", "root /usr/opt/a", "no"),
            ("al ALL=NOPASSWD: /a \"\"", "root /a", "/a"),
            ("al ALL=NOPASSWD: /a \"\"", "root /a b", "no"),
            ("al ALL=NOPASSWD: /a  logs  --tail=1", "root /a logs --tail=1", "/a"),
            ("al ALL=NOPASSWD: /a logs", "root /a logs b", "no"),
            ("al ALL=NOPASSWD: /a logs *", "root /a logs b c", "/a"),
            ("al ALL=NOPASSWD: /a logs *", "root /a run b", "no"),
        ] {
            assert_eq!(decide(text, request), expected, "{text}: {request}");
        }
    }

    #[test]
    fn a_line_that_is_not_understood_grants_nothing_and_withdraws() {
        for line in [
            "al ALL=NOPASSWD: ALL, !/a",
            "al ALL=(ALL, !root) NOPASSWD: ALL",
            "al ALL=(:ALL) NOPASSWD: ALL",
            "al ALL=(bo) NOPASSWD: /b, (root) /a",
            "al ALL=NOPASSWD:NOEXEC: ALL",
            "al ALL=NOPASSWD: SHELLS",
            "al ALL=NOPASSWD: /*",
            "al ALL=NOPASSWD: /",
            "al ALL=NOPASSWD: /a ^b$",
            "al ALL=NOPASSWD: /b c\\, /a",
            "al ALL=NOPASSWD: /a \\# b",
            "al ALL=NOPASSWD: sha256:00 /a",
            "al ALL=CWD=/ NOPASSWD: /a",
            "al ALL=NOPASSWD: /b : web=NOPASSWD: /a",
            "al web=NOPASSWD: ALL",
            "al ALL=NOPASSWD:",
            "ALL, !al ALL=NOPASSWD: ALL",
            "ADMINS ALL=NOPASSWD: ALL",
            "#1000 ALL=NOPASSWD: ALL",
            "Defaults noexec",
            "bo ALL=/b \\\\\nDefaults noexec",
            "Defaults env_keep += \"A, B\", requiretty",
            "Defaults passprompt=\"#\", requiretty",
            "Defaults:%ops use_pty",
            "Defaults!/a noexec",
            "@include /etc/other",
            "#includedir /opt",
        ] {
            let text = format!("al ALL=(ALL) NOPASSWD: ALL\n{line}");
            assert_eq!(decide(&text, "root /a"), "unsupported", "{line}");
            assert!(!Sudoers::parse(line, &[]).warnings.is_empty(), "{line}");
        }
        assert_eq!(decide("Defaults noexec\nal ALL=NOPASSWD: /a", "root /a"), "unsupported");
    }

    #[test]
    fn other_users_and_harmless_settings_are_left_alone() {
        for line in [
            "bo ALL=ALL, !/a",
            "Defaults:bo noexec",
            "Defaults:al !requiretty, env_reset",
            "Defaults env_keep += \"A, B\", timestamp_timeout=-1",
            "Cmnd_Alias SHELLS = /bin/sh",
            "# includes nothing",
        ] {
            assert_eq!(decide(&format!("al ALL=NOPASSWD: /a\n{line}"), "root /a"), "/a", "{line}");
        }
    }

    #[test]
    fn the_directory_is_read_in_order_where_it_is_included() {
        let directory =
            ["2", "1", "3.conf", "4~"].map(|name| (name.into(), format!("al ALL=/{name}")));
        let user = Identity { name: "al".into(), groups: Vec::new() };

        let sudoers = Sudoers::parse("#includedir /etc/sudoers.d\nal ALL=NOPASSWD:/a", &directory);

        assert_eq!(sudoers.list(&user), Ok(vec!["al ALL=/1", "al ALL=/2", "al ALL=NOPASSWD:/a"]));
        assert_eq!(Sudoers::parse("", &directory).list(&user), Err(Denial::NoRule));
    }
}
