//! Errors that servers and frameworks log, in a program that has failed or whose site does. No IO.
//!
//! The usual answer on the web to several of these switches off a safeguard: `chmod 777`, Redis
//! without a password, or without its check that saving works. The advice never does.

use isopod_diagnosis::{Cause, Problem, program_cause, storage_cause};

use crate::container::Container;
use crate::secrets::Secrets;

const QUOTE_CHARACTERS_MAX: usize = 200;
const NEW_LINES_MAX: usize = 10;
/// PostgreSQL's own log repeats the mistakes of its clients, after one of these.
const CLIENT_MISTAKES: [&str; 3] = ["] error:  ", "] statement:  ", "] detail:  "];
const ERROR_WORDS: [&str; 6] = ["error", "exception", "fatal", "panic", "[crit", "[emerg]"];

/// A known error. A line matches if, in lower case, it contains all phrases of any one wording.
struct Rule {
    wordings: &'static [&'static [&'static str]],
    problem: &'static str,
    advice: &'static str,
}

/// The first words of the problem that is reported for a web server with nothing to serve.
pub const NO_INDEX: &str = "its web root has no index file";

const RULES: &[Rule] = &[
    Rule {
        wordings: &[&["directory index of ", " is forbidden"]],
        problem: NO_INDEX,
        advice: "Check that the configured root is where the site's files are, and that the mount \
                 there has the right source. A host that only serves files needs an empty index.html.",
    },
    Rule {
        wordings: &[&["[critical] worker timeout"], &["*** harakiri on worker"]],
        problem: "a request outlasts the timeout of its worker",
        advice: "Find what the request waits for, such as a database or another server. Move slow \
                 work to a background job, or raise the timeout: gunicorn has --timeout.",
    },
    Rule {
        wordings: &[
            &["noauth authentication required"],
            &["redis", "authenticationerror: authentication required"],
        ],
        problem: "Redis requires a password, and it sends none",
        advice: "Give it the password of Redis's requirepass, as in redis://:PASSWORD@HOST.",
    },
    Rule {
        wordings: &[&["denied redis is running in protected mode"]],
        problem: "Redis refuses it: in protected mode, a Redis without a password accepts no other container",
        advice: "Give Redis a password with --requirepass, and its clients the same, as in \
                 redis://:PASSWORD@HOST. Do not publish its port.",
    },
    Rule {
        wordings: &[
            &["misconf redis is configured to save"],
            &["misconf errors writing to the aof"],
        ],
        problem: "Redis refuses its writes, because Redis cannot save to its disk",
        advice: "Make Redis's data directory writable, or give it space. A restart of Redis loses \
                 what it has not saved.",
    },
    Rule {
        wordings: &[
            &["relation \"", "\" does not exist"],    // PostgreSQL
            &["error", "column ", " does not exist"], // PostgreSQL
            &["table '", "' doesn't exist"],          // MySQL, MariaDB
            &["unknown column '"],                    // MySQL, MariaDB
            &["no such table: "],                     // SQLite
            &["no such column: "],                    // SQLite
            &["activerecord::pendingmigrationerror"],
        ],
        problem: "its database lacks a table or a column that it uses",
        advice: "Back up the database, and run the application's migrations. If it has had data \
                 before, first check that it still has the same volume and name.",
    },
    Rule {
        wordings: &[&["attempt to write a readonly database"], &["unable to open database file"]],
        problem: "it cannot write its SQLite database",
        advice: "The file's directory must exist, without `ro` on its mount. Make the container's user \
                 the owner of both the file and the directory, where SQLite keeps its journal.",
    },
    Rule {
        wordings: &[
            &["modulenotfounderror: "],       // Python
            &["error: cannot find module '"], // Node.js
            &["err_module_not_found"],        // Node.js
            &["cannot load such file --"],    // Ruby
            &["could not find or load main class"],
        ],
        problem: "it cannot find a module",
        advice: "Check the module's name in the command and the working directory. If it is a \
                 dependency, add it to the image and build again. A mount hides the image's files.",
    },
    Rule {
        wordings: &[
            &["cannot load certificate", "no such file"],
            &["sslcertificatefile: ", "does not exist"],
        ],
        problem: "the certificate file that its configuration names is missing",
        advice: "Mount the file, with the target of any symbolic link. Or serve plain HTTP, and let \
                 x-isopod.domain get the certificate.",
    },
    Rule {
        wordings: &[
            &["fatal config file error"], // Redis
            &["[emerg]", "unknown directive"],
            &["[emerg]", "directive is not "],
            &["[emerg]", "unexpected "],
            &["[emerg]", "invalid "],
            &["configuration file \"", "contains errors"], // PostgreSQL
            &["ah00526: syntax error"],                    // Apache
        ],
        problem: "it rejects its configuration",
        advice: "Correct the setting that the log names, in its file or in the command.",
    },
];

/// Explains the latest known error in a log.
pub(crate) fn known(log: &[String], secrets: &Secrets) -> Option<Cause> {
    own_lines(log).rev().find_map(|line| {
        let lower = line.to_lowercase();
        let has_all = |phrases: &&[&str]| phrases.iter().all(|phrase| lower.contains(phrase));
        let rule = RULES.iter().find(|rule| rule.wordings.iter().any(has_all))?;
        Some(Cause::new(format!("{} ({})", rule.problem, quote(line, secrets)), rule.advice))
    })
}

/// Explains what a running container has logged while its site failed.
pub(crate) fn while_serving(container: &Container) -> Option<Cause> {
    let with = |phrases: &[&str]| {
        let has_phrase = |line: &&String| phrases.iter().any(|it| line.to_lowercase().contains(it));
        Vec::from_iter(own_lines(&container.site_log.lines).filter(has_phrase).cloned())
    };

    // The rules for a program that has exited see only selected lines here. On the whole log, they
    // would match any visitor's request for a missing file or an unknown host.
    let disk_errors = with(&["permission denied", "eacces", "no space left", "enospc"]);
    known(&container.site_log.lines, &container.secrets)
        .or_else(|| program_cause(&with(&["pg_hba.conf"])))
        .or_else(|| storage_cause(&disk_errors, &container.mounts(), true))
}

/// Quotes the latest new line that reads like an error, for a failure that no rule knows.
pub(crate) fn unknown(container: &Container) -> Option<Problem> {
    let new_lines = container.site_log.new_lines();
    // The frames of a stack trace are indented.
    let mut lines = own_lines(&new_lines).filter(|it| !it.starts_with([' ', '\t']));
    let line = lines.rfind(|line| ERROR_WORDS.iter().any(|it| line.to_lowercase().contains(it)))?;

    let mut problem = novel(container)?;
    problem.problem = format!("while the site fails, it logs: {}", quote(line, &container.secrets));
    // A single line would only be repeated.
    if problem.evidence.len() == 1 {
        problem.evidence.clear();
    }
    Some(problem)
}

/// Shows the last lines that are new while requests fail, whatever they say.
pub(crate) fn novel(container: &Container) -> Option<Problem> {
    let mut lines = container.site_log.new_lines();
    lines.retain(|line| !is_access(&line.to_lowercase()));
    let last = &lines[lines.len().saturating_sub(NEW_LINES_MAX)..];
    let evidence = Vec::from_iter(last.iter().map(|line| quote(line, &container.secrets)));

    let advice = format!("`isopod logs {}` shows more.", container.name());
    let cause = Cause::new("while the site fails, it logs these lines", advice);
    (!evidence.is_empty()).then(|| Problem { evidence, ..container.has(cause) })
}

/// Leaves out the lines that tell of others: access logs, and a database's reports on its clients.
fn own_lines(log: &[String]) -> impl DoubleEndedIterator<Item = &String> {
    log.iter().filter(|line| {
        let lower = line.to_lowercase();
        !is_access(&lower) && !CLIENT_MISTAKES.iter().any(|mark| lower.contains(mark))
    })
}

fn is_access(lowercase_line: &str) -> bool {
    ["http/1.0\" ", "http/1.1\" ", "http/2.0\" "].iter().any(|it| lowercase_line.contains(it))
}

/// Shortens a line to its message, without stored values.
fn quote(line: &str, secrets: &Secrets) -> String {
    // Secrets are concealed first, because a secret that is cut short would not be recognized.
    let line = secrets.conceal_in_line(line);

    // nginx appends the request.
    let message = line.split(", client: ").next().unwrap_or(&line).trim();
    match message.char_indices().nth(QUOTE_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}…", &message[..end]),
        None => message.to_owned(),
    }
}
