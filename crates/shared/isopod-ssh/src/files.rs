//! File copies through the remote POSIX shell, which need neither scp nor SFTP there.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::{Error, Session};

/// Quotes text as one word for a POSIX shell.
pub fn quote(text: &str) -> String {
    format!("'{}'", text.replace('\'', "'\\''"))
}

/// Quotes a remote path. Commands start in the home directory, which `~` names.
pub fn quote_path(path: &str) -> String {
    match path {
        "~" => quote("."),
        _ if path.starts_with('/') => quote(path),
        _ => quote(&format!("./{}", path.strip_prefix("~/").unwrap_or(path))),
    }
}

/// The permissions that a copy keeps.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Modes {
    Executable,
    All,
}

/// Returns commands that write standard input to `path`. A new file gets `mode` once it is whole.
/// An existing one keeps its own, unless the source is private or executable.
fn receive_with_mode(source: &Path, path: &str, mode: u32) -> String {
    let name = quote(&source.file_name().unwrap_or_default().to_string_lossy());
    let adjust = match (mode & 0o077 == 0, mode & 0o100 != 0) {
        (true, true) => r#"chmod 700 "$file""#,
        (true, false) => r#"chmod 600 "$file""#,
        (false, true) => r#"chmod +x "$file""#,
        (false, false) => "true",
    };
    // An earlier copy of a read-only source is read-only too.
    let unlock = if mode & 0o200 == 0 { r#"[ -w "$file" ] || chmod u+w "$file";"# } else { "" };
    format!(
        r#"file={path}; [ ! -d "$file" ] || file=$file/{name}
        if [ -e "$file" ]; then {unlock} {adjust} && cat >"$file"
        else umask 077; cat >"$file" && chmod {mode:o} "$file"; fi"#
    )
}

impl Session {
    /// Writes a remote file.
    pub fn write_file(&self, path: &str, content: &mut dyn Read) -> Result<(), Error> {
        self.write(path, &format!("cat > {}", quote_path(path)), content)
    }

    /// Copies a file, or a directory with all in it, to a remote path. Executable files stay so,
    /// and symbolic links are followed.
    pub fn upload(&self, source: &Path, destination: &str) -> Result<(), Error> {
        self.copy(source, destination, Modes::Executable)
    }

    /// Copies like [`Session::upload`], and keeps permissions as scp does with the umask 022. A
    /// file that only its owner may read is never readable by others. A file whose destination is
    /// a directory goes into it.
    pub fn upload_with_modes(&self, source: &Path, destination: &str) -> Result<(), Error> {
        self.copy(source, destination, Modes::All)
    }

    fn copy(&self, source: &Path, destination: &str, modes: Modes) -> Result<(), Error> {
        let local = |cause| Error::Local { path: source.to_owned(), cause };
        let metadata = source.metadata().map_err(local)?;
        let mode = metadata.permissions().mode() & 0o755;
        let path = quote_path(destination);

        if !metadata.is_dir() {
            let command = match modes {
                Modes::All => receive_with_mode(source, &path, mode),
                Modes::Executable if mode & 0o100 != 0 => {
                    format!("cat > {path} && chmod +x {path}")
                }
                Modes::Executable => format!("cat > {path}"),
            };
            return self.write(destination, &command, &mut File::open(source).map_err(local)?);
        }

        let command = match modes {
            Modes::All => format!("[ -d {path} ] || mkdir -p -m {:o} {path}", mode | 0o700),
            Modes::Executable => format!("mkdir -p {path}"),
        };
        self.write(destination, &command, &mut io::empty())?;
        for entry in source.read_dir().map_err(local)? {
            let entry = entry.map_err(local)?;
            let destination = format!("{destination}/{}", entry.file_name().display());
            self.copy(&entry.path(), &destination, modes)?;
        }
        Ok(())
    }

    fn write(&self, path: &str, command: &str, content: &mut dyn Read) -> Result<(), Error> {
        let output = self.feed(command, content)?;
        let cause = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        if output.status == 0 {
            Ok(())
        } else {
            Err(Error::Remote { path: path.to_owned(), cause })
        }
    }
}
