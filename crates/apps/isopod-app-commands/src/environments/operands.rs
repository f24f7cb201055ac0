//! Refuses a command line that names another project, which would get the name of an environment's application.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use isopod_compose::FILE_NAMES;

use super::{Environment, Line, Subject, VALUE_FLAGS};

const ADVICE: &str = "give --host and -p in place of --environment";
/// The flags in [`VALUE_FLAGS`] that are switches of `up` or `down`.
const SWITCHES: [&str; 2] = ["-v", "-w"];

/// Fails if a line names a Git URL, or another project directory than `directory`, which has the environments.
pub(super) fn check(line: &Line<'_>, environment: &Environment, directory: &Path) -> Result<()> {
    if line.subject != Subject::Project {
        return Ok(());
    }
    let own = directory.canonicalize()?;
    let refuse =
        |path: &str| bail!("{path} is another project than that of {}: {ADVICE}", environment.name);

    // The first compose file's directory is the project's, unless a flag names that.
    let named = line.values(&["--project-directory"]);
    let first_file = line.values(&["--file", "-f"]).into_iter().next();
    let first_file = first_file.filter(|file| {
        environment.files.is_empty() && named.is_empty() && Path::new(file).is_file()
    });
    for path in named.iter().chain(&first_file) {
        let absolute = std::path::absolute(path)?;
        let chosen = absolute.parent().filter(|_| first_file.is_some()).unwrap_or(&absolute);
        if !chosen.canonicalize().is_ok_and(|it| it == own) {
            return refuse(path);
        }
    }

    // The operands of these are commands, variables, servers and files to copy.
    if line.is_container()
        || matches!((line.word(0), line.word(1)), ("env" | "move", _) | ("compose", "cp"))
    {
        return Ok(());
    }
    // Where there is a project, a bare word names a service, even if a directory has that name.
    let has_project = !environment.files.is_empty() || has_compose_file(&own);
    let is_service = |word: &str| has_project && !word.contains(std::path::is_separator);
    for operand in operands(line) {
        // The URL may have a password.
        ensure!(
            !is_git_url(operand),
            "an environment has this directory's project, and no Git URL: {ADVICE}"
        );
        if is_other_project(Path::new(operand), &own) && !is_service(operand) {
            return refuse(operand);
        }
    }
    Ok(())
}

fn operands<'a>(line: &'a Line<'_>) -> impl Iterator<Item = &'a str> {
    let takes_value = |word: &str| {
        word == "--acme-server"
            || !SWITCHES.contains(&word) && VALUE_FLAGS.split(' ').any(|flag| flag == word)
    };
    let last_name = line.position((line.word(0) == "compose").into()).unwrap_or(line.words.len());
    let pairs = line.words.windows(2).skip(last_name);
    pairs
        .filter(move |pair| !takes_value(&pair[0]) && !pair[1].starts_with('-'))
        .map(|pair| pair[1].as_str())
}

fn is_git_url(word: &str) -> bool {
    let is_scp_like = word
        .split_once(':')
        .is_some_and(|(authority, _)| authority.contains('@') && !authority.contains('/'));
    word.contains("://") || is_scp_like
}

/// Reports whether the search for a project from `start` would end elsewhere than in `own`.
fn is_other_project(start: &Path, own: &Path) -> bool {
    let Some(start) = start.canonicalize().ok().filter(|it| it.is_dir() && it != own) else {
        return false;
    };
    start.join("Dockerfile").is_file()
        || start.ancestors().take_while(|it| *it != own).any(has_compose_file)
}

fn has_compose_file(directory: &Path) -> bool {
    FILE_NAMES.iter().any(|name| directory.join(name).is_file())
}
