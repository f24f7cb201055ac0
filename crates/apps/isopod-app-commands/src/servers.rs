//! `.isopod-servers`: the servers of the project in or above the working directory.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use isopod_base::ssh::{Destination, SCHEME};
use isopod_compose::FILE_NAMES;

/// The file's name.
pub const FILE_NAME: &str = ".isopod-servers";
pub(crate) const SERVERS_MAX: usize = 10;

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

/// Returns the text of a directory's file, if it has one.
pub fn read(directory: &Path) -> Result<Option<String>> {
    let file = directory.join(FILE_NAME);
    let text = match isopod_base::text::read(&file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read.with_context(|| format!("cannot read {FILE_NAME}"))?,
    };
    // Anybody can leave a file in a shared directory.
    ensure!(has_same_owner(&file, directory)?, "another account owns {FILE_NAME}: add --host");
    Ok(Some(text))
}

/// Returns the addresses in the file. It fails for one with environments, none of which is a default.
pub fn parse(text: &str) -> Result<Vec<&str>> {
    crate::environments::refuse_any(text)?;
    let mut servers = Vec::new();
    for (number, line) in lines(text) {
        servers.push(check_address(line).with_context(|| format!("{FILE_NAME}:{number}"))?);
    }

    ensure!(
        (1..=SERVERS_MAX).contains(&servers.len()),
        "{FILE_NAME} must name 1 to {SERVERS_MAX} servers"
    );
    Ok(servers)
}

/// Returns the lines with their numbers, without comments and empty ones.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let contents = text.lines().map(|line| line.split('#').next().unwrap_or_default().trim());
    (1..).zip(contents).filter(|(_, line)| !line.is_empty())
}

pub(crate) fn check_address(address: &str) -> Result<&str> {
    const FAULT: &str = "expected one ssh://USER@HOST[:PORT]";
    ensure!(!address.contains(|c: char| c.is_whitespace() || c == ','), FAULT);
    let destination = Destination::parse(address.strip_prefix(SCHEME).context(FAULT)?);
    ensure!(destination.map_err(anyhow::Error::msg).context(FAULT)?.is_machine(), FAULT);
    Ok(address)
}

#[cfg(unix)]
fn has_same_owner(file: &Path, directory: &Path) -> Result<bool> {
    use std::os::unix::fs::MetadataExt;

    Ok(file.symlink_metadata()?.uid() == directory.metadata()?.uid())
}

/// Windows has no directory that all accounts write to by default.
#[cfg(not(unix))]
fn has_same_owner(_: &Path, _: &Path) -> Result<bool> {
    Ok(true)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_read_as_editors_save_it() {
        let read = |text| match parse(text) {
            Ok(all) => all.join(" "),
            Err(error) => format!("{error:#}"),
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
