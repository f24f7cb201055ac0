//! `.isopod-servers`: the servers of the project in or above the working directory.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::ssh::{Destination, SCHEME};
use isopod_compose::FILE_NAMES;

/// The file's name.
pub const FILE_NAME: &str = ".isopod-servers";
const SERVERS_MAX: usize = 10;

/// Returns the nearest directory from here upwards that has the file or a compose file. Compose
/// searches upwards too, so a command in a subfolder is about that project.
#[must_use]
pub fn project_directory() -> PathBuf {
    let here = std::env::current_dir().unwrap_or_default();
    let has_project = |it: &&Path| FILE_NAMES.iter().any(|name| it.join(name).is_file());
    let is_own = Path::new(FILE_NAME).exists() || Path::new("Dockerfile").is_file();
    here.ancestors().find(has_project).filter(|_| !is_own).unwrap_or(Path::new(".")).to_owned()
}

/// Returns one of a command's compose files and project directories that lies outside `directory`,
/// and so is about another project than the file there.
#[must_use]
pub fn find_outside<'a>(
    directory: &Path,
    named: &'a [String],
    operands: &'a [String],
) -> Option<&'a String> {
    let is_project = |word: &&String| {
        FILE_NAMES.iter().chain(&["Dockerfile"]).any(|name| Path::new(word).join(name).is_file())
    };

    // A path that cannot be resolved is left to the command, which cannot open it either. If the
    // working directory cannot be resolved, every other path counts as outside.
    let here = directory.canonicalize();
    let is_here = |path: &Path| here.as_ref().is_ok_and(|here| path.starts_with(here));
    let is_outside = |path: &&String| Path::new(path).canonicalize().is_ok_and(|it| !is_here(&it));
    named.iter().chain(operands.iter().filter(is_project)).find(is_outside)
}

/// Returns the addresses in the file.
pub fn parse(text: &str) -> Result<Vec<&str>> {
    let mut servers = Vec::new();
    for (number, line) in (1..).zip(text.lines()) {
        let address = line.split('#').next().unwrap_or_default().trim();
        if address.is_empty() {
            continue;
        }
        let fault = || format!("{FILE_NAME}:{number}: expected one ssh://USER@HOST[:PORT]");
        ensure!(!address.contains(|c: char| c.is_whitespace() || c == ','), fault());
        let destination = Destination::parse(address.strip_prefix(SCHEME).with_context(fault)?);
        ensure!(destination.map_err(anyhow::Error::msg).with_context(fault)?.is_machine(), fault());
        servers.push(address);
    }

    ensure!(
        (1..=SERVERS_MAX).contains(&servers.len()),
        "{FILE_NAME} must name 1 to {SERVERS_MAX} servers"
    );
    Ok(servers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_editors_save_it() {
        let read = |text| match parse(text) {
            Ok(all) => all.join(" "),
            Err(error) => error.to_string(),
        };
        assert_eq!(read("# shop\r\n ssh://me@a \r\n\r\nssh://b:2 # spare"), "ssh://me@a ssh://b:2");
        for bad in [
            "\nme@a",
            "\nssh://a ssh://b",
            "\nssh://a,b",
            "\nunix:///a",
            "\nssh://-oProxyCommand=x",
        ] {
            assert!(read(bad).starts_with(".isopod-servers:2: expected"), "{bad}");
        }
        assert!(read("# none").contains("1 to 10"));
    }
}
