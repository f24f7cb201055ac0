//! `isopod --help`: one screen, with an application's commands in the order of its life.

use isopod_command::Program;

/// Commands, and what they are for. A command that this build lacks is left out.
type Lines = &'static [(&'static [&'static str], &'static str)];

const APPLICATION: Lines = &[
    (&["init"], "Prepare a repository or a template for a server"),
    (&["env"], "Store variables and passwords on the server"),
    (&["up"], "Deploy; a release that fails is undone"),
    (&["deploy"], "Take deployments by git push and from CI"),
    (&["apps", "status", "dashboard"], "Show what runs"),
    (&["logs", "exec", "jobs", "explain"], "Look inside, and learn why something fails"),
    (&["releases", "rollback", "trash"], "Return to an earlier release, or undo a deletion"),
    (&["site", "backup", "restore"], "Set up backups and alerts, upgrade, recover"),
    (&["cluster", "move"], "Grow to several machines"),
    (&["down"], "Remove the application, and keep its data"),
];

const FAMILIES: Lines = &[
    (&["run", "build", "compose", "swarm"], "Containers and images, as with docker"),
    (&["server", "agent", "kubectl"], "Kubernetes"),
    (&["store", "kv", "offers"], "etcd and Mesos"),
    (&["infra", "devbox"], "Terraform and Vagrant"),
    (&["host", "assemble"], "Operating systems, as CoreOS and LinuxKit"),
    (&["apk", "package", "box"], "Alpine and BusyBox"),
];

/// A request for the list of commands.
pub(crate) enum Request {
    Short,
    Full,
}

impl Request {
    /// Recognizes a request in the arguments. Under the name `docker`, the help is Docker's.
    pub(crate) fn of(program: &str, words: &[String]) -> Option<Self> {
        match Vec::from_iter(words.iter().map(String::as_str))[..] {
            _ if program == "docker" => None,
            [] | ["help" | "--help" | "-h"] => Some(Self::Short),
            ["help" | "--help" | "-h", "--all" | "-a"] => Some(Self::Full),
            _ => None,
        }
    }
}

pub(crate) fn text(program: &Program) -> String {
    let exists = |name: &&str| {
        crate::overview::all().any(|command| command.names.contains(name))
            || program.groups.iter().any(|group| group.name == *name)
            || program.parts.iter().any(|part| part.name == *name)
    };

    let mut text = "Usage:  isopod [--host ssh://USER@HOST] COMMAND\n".to_owned();
    for (title, lines) in [("Run an application", APPLICATION), ("Other tools", FAMILIES)] {
        text += &format!("\n{title}:\n");
        for (names, purpose) in lines {
            let names = Vec::from_iter(names.iter().copied().filter(exists)).join(", ");
            if !names.is_empty() {
                text += &format!("  {names:<26} {purpose}\n");
            }
        }
    }
    text + "\nTo deploy:  isopod init && isopod up --acme-server letsencrypt\n\
            'isopod COMMAND --help' has examples, and 'isopod --help --all' every command.\n"
}
