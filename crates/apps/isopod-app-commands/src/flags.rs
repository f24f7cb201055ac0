//! The flags that several commands share, and their meaning.

use anyhow::{Result, anyhow, bail};
use isopod_app_api::Scope;
use isopod_command::{Flag, Parsed, boolean, list, text, typed};
use isopod_compose::{MAX_SCALE, Skip};
use isopod_compose_files::ProjectLookup;

/// Flags of every command on a project. Docker's short forms stand before the command
/// (`compose -f FILE up`), where [`rewrite`] turns them into these.
pub static PROJECT: &[Flag] = &project_flags(' ', ' ');

/// The same for `up`, `down` and `watch`, which also exist without a `compose` to put them after.
pub static PROJECT_WITH_SHORT_FORMS: &[Flag] = &{
    let mut flags = [ENVIRONMENT; 10];
    flags.split_at_mut(9).0.copy_from_slice(&project_flags('f', 'p'));
    flags
};

/// `--environment`, for help. [`crate::environments::select`] takes it out before a parser sees it, and
/// where that has not happened it must not be ignored.
pub const ENVIRONMENT: Flag =
    text("environment", 'E', "Environment of .isopod-servers to act on, such as staging")
        .check(|_| Err("only the commands of applications take an environment".to_owned()));

/// The same for a search in logs, where `-f` would be taken for `--follow`.
pub static PROJECT_WITH_SHORT_NAME: &[Flag] = &project_flags(' ', 'p');

const fn project_flags(file: char, name: char) -> [Flag; 9] {
    [
        boolean("all-resources", ' ', "Include the networks and volumes that no service uses"),
        boolean("compatibility", ' ', "Name containers PROJECT_SERVICE_1, as docker-compose 1 did"),
        text("host", 'H', "Engine to connect to, such as ssh://USER@HOST"),
        list("file", file, "Compose file (repeatable; later files override earlier ones)"),
        text("project-name", name, "Project name (default: the directory's name)"),
        text(
            "project-directory",
            ' ',
            "Base directory of relative paths (default: that of the first file)",
        ),
        list("profile", ' ', "Profile to enable (repeatable)"),
        list("env-file", ' ', "Environment file to use instead of .env (repeatable)"),
        text("progress", ' ', "Progress output: auto, plain, tty or quiet"),
    ]
}

/// The flags that choose a cluster. In `compose logs`, `-n` is `--tail`.
pub static CLUSTER: &[Flag] = &cluster_flags(' ');
/// The same with `-n`.
pub static CLUSTER_WITH_SHORT_FORMS: &[Flag] = &cluster_flags('n');

/// The flags of `up` that only the cluster has.
pub static CLUSTER_UP: &[Flag] = &[
    text("registry", ' ', "With --cluster: push the built images below this HOST[/PATH]"),
    text("storage-class", ' ', "With --cluster: storage class of new volumes"),
    text("volume-size", ' ', "With --cluster: size of new volumes"),
];

const fn cluster_flags(namespace: char) -> [Flag; 4] {
    [
        boolean("cluster", ' ', "Use the cluster; --cluster=false uses only the engine"),
        text("context", ' ', "With --cluster: context of the kubeconfig"),
        text("kubeconfig", ' ', "With --cluster: path of the kubeconfig"),
        text("namespace", namespace, "With --cluster: namespace (default: the project's name)"),
    ]
}

/// `--timeout`
pub static TIMEOUT: &[Flag] =
    &[typed("timeout", 't', "int", "Seconds to wait for a container to stop before killing it")];
/// `--wait` and `--wait-timeout`
pub static WAITING: &[Flag] = &[
    boolean("wait", ' ', "Wait until the services are running or healthy; implies detached mode"),
    typed("wait-timeout", ' ', "int", "Maximum seconds to wait"),
];
/// `--remove-orphans`
pub static ORPHANS: &[Flag] = &[boolean(
    "remove-orphans",
    ' ',
    "Remove containers of services that are not in the compose file",
)];

/// `--accept`
pub static ACCEPT: &[Flag] = &[list(
    "accept",
    ' ',
    "Consent to a loss that the server has named, as CLASS:NAME (repeatable)",
)];

/// `--dry-run`
pub static DRY_RUN: &[Flag] = &[boolean("dry-run", ' ', "Print the plan without executing it")];

/// The flags of the commands that create containers.
pub static CREATE_FLAGS: &[Flag] = &[
    boolean("no-build", ' ', "Do not build images, even missing ones"),
    boolean("force-recreate", ' ', "Recreate containers even if nothing has changed"),
    boolean("always-recreate-deps", ' ', "Recreate the containers of dependencies"),
    boolean("no-recreate", ' ', "Do not recreate existing containers"),
    list("scale", ' ', "Number of containers: SERVICE=COUNT (repeatable)"),
    boolean("renew-anon-volumes", 'V', "Recreate containers with new anonymous volumes"),
    boolean("yes", 'y', "Recreate changed volumes without asking, which deletes their data"),
];

/// `--no-deps`
pub static NO_DEPS: &[Flag] = &[boolean("no-deps", ' ', "Do not start dependencies")];

/// Flags of the commands that build and pull missing images.
pub static IMAGE_FLAGS: &[Flag] = &[
    boolean("build", ' ', "Build images even if they exist"),
    text("pull", ' ', "Pull policy: always, missing or never").named("policy"),
    boolean("quiet-build", ' ', "Hide the build output"),
    boolean("quiet-pull", ' ', "Hide the pull progress"),
];

/// `up --backup`
pub static BACKUP: &[Flag] =
    &[boolean("backup", ' ', "Save the application on the server before its jobs run")];

/// `up --rehearse`
pub static REHEARSE: &[Flag] =
    &[boolean("rehearse", ' ', "Run the release on a fork of the data first")];

/// `--host`, for a command without a project.
pub static HOST: &[Flag] = &[text("host", 'H', "Engine to connect to, such as ssh://USER@HOST")];
/// `--output`
pub static OUTPUT: &[Flag] = &[text("output", 'o', "Output format: table or json")];

/// Returns a command line in the form that the tables of commands describe.
pub fn rewrite(words: &[String]) -> Vec<String> {
    crate::logs::rewrite(move_compose_flags(words))
}

/// Moves the flags between `compose` and its command behind the command, in their long form.
fn move_compose_flags(words: &[String]) -> Vec<String> {
    let Some("compose") = words.first().map(String::as_str) else { return words.to_vec() };
    let mut flags = Vec::new();
    let mut rest = words[1..].iter();
    while let Some(word) = rest.next() {
        let attached = word.split_at_checked(2).filter(|(flag, value)| {
            matches!(*flag, "-f" | "-H" | "-p") && !value.is_empty() && !value.starts_with('=')
        });
        let (name, inline) = match attached.or_else(|| word.split_once('=')) {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (word.as_str(), None),
        };
        let long = match name {
            "-f" | "--file" => "file",
            "-H" | "--host" => "host",
            "-p" | "--project-name" => "project-name",
            "--project-directory" => "project-directory",
            "--profile" => "profile",
            "--env-file" => "env-file",
            "--progress" => "progress",
            "--ansi" | "--parallel" => "",
            "--no-ansi" | "--verbose" => continue,
            "--all-resources" | "--compatibility" | "--dry-run" => {
                flags.push(word.clone());
                continue;
            }
            _ => {
                if matches!(name, "ls" | "version") {
                    // These two are about no project. Without its host, `ls` would list another machine.
                    flags.retain(|flag| flag.starts_with("--host="));
                }
                let mut out = vec![words[0].clone(), word.clone()];
                out.append(&mut flags);
                out.extend(rest.cloned());
                return out;
            }
        };
        let Some(value) = inline.or_else(|| rest.next().cloned()) else { return words.to_vec() };
        if !long.is_empty() {
            flags.push(format!("--{long}={value}"));
        }
    }
    words.to_vec()
}

/// Translates the flags, and the operands that name a directory or services.
pub fn lookup(flags: &Parsed, operands: &[String]) -> ProjectLookup {
    ProjectLookup {
        skip: Skip { pruning: flags.on("all-resources"), ..Skip::default() },
        files: flags.list("file").to_vec(),
        project_directory: flags.get("project-directory").map(str::to_owned),
        name: flags.get("project-name").map(str::to_owned),
        profiles: flags.list("profile").to_vec(),
        env_files: flags.list("env-file").to_vec(),
        operands: operands.to_vec(),
        ..ProjectLookup::default()
    }
}

/// Returns whether `--cluster` is given. Without it, the flags that depend on it are refused.
pub fn is_cluster_requested(flags: &Parsed) -> Result<bool> {
    let mut dependent = CLUSTER.iter().chain(CLUSTER_UP).filter(|flag| flag.long != "cluster");
    match dependent.find(|flag| flags.given(flag.long)) {
        Some(flag) if !flags.on("cluster") => bail!("--{} requires --cluster", flag.long),
        _ => Ok(flags.on("cluster")),
    }
}

/// Returns the places where the flags look for an application.
pub fn scope(flags: &Parsed) -> Result<Scope> {
    let text = |name: &str| flags.get(name).map(str::to_owned);
    let is_requested = is_cluster_requested(flags)?;
    Ok(Scope {
        cluster: (is_requested || flags.off("cluster")).then_some(is_requested),
        namespace: text("namespace"),
        kubeconfig: text("kubeconfig"),
        context: text("context"),
        existing: flags.on("existing").then_some(true),
    })
}

/// Returns the seconds of `--wait-timeout`. Zero is Compose's default, and means that none are given.
#[must_use]
pub fn wait_timeout_s(flags: &Parsed) -> Option<u64> {
    flags.int("wait-timeout").filter(|seconds| *seconds > 0).map(i64::unsigned_abs)
}

/// Returns the value of a flag that counts something.
pub(crate) fn count<T: std::str::FromStr>(flags: &Parsed, name: &str) -> Result<Option<T>> {
    let parse =
        |text: &str| text.parse().map_err(|_| anyhow!("--{name} must be a positive number"));
    flags.get(name).map(parse).transpose()
}

/// Reads `SERVICE=COUNT`.
pub fn parse_scale(text: &str) -> Result<(String, u32)> {
    let parsed =
        text.split_once('=').and_then(|(name, count)| Some((name.to_owned(), count.parse().ok()?)));
    parsed.filter(|(_, count)| *count <= MAX_SCALE).ok_or_else(|| {
        anyhow!("invalid --scale {text:?}: expected SERVICE=COUNT, at most {MAX_SCALE}")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flags_before_the_command() {
        let rewritten = |line: &str| {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            rewrite(&words).join(" ")
        };
        for (line, expected) in [
            ("compose up -d", "compose up -d"),
            ("compose -f a.yaml up -d", "compose up --file=a.yaml -d"),
            (
                "compose -f a -f b -p x logs -f web",
                "compose logs --file=a --file=b --project-name=x -f web",
            ),
            ("compose --profile=dev up", "compose up --profile=dev"),
            ("compose --ansi never --dry-run up", "compose up --dry-run"),
            ("compose -pshop -f=a ps", "compose ps --project-name=shop --file=a"),
            ("compose --host ssh://a -p x logs", "compose logs --host=ssh://a --project-name=x"),
            ("compose -Hssh://a -p x ls", "compose ls --host=ssh://a"),
            ("compose -f", "compose -f"),
            ("ps -a", "ps -a"),
            ("logs --grep=x web", "search-logs --grep=x web"),
            ("compose -p a logs --regex x", "search-logs --project-name=a --regex x"),
            ("exec web logs --grep x", "exec web logs --grep x"),
        ] {
            assert_eq!(rewritten(line), expected);
        }
    }
}
