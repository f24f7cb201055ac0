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
fn quote_path(path: &str) -> String {
    match path {
        "~" => quote("."),
        _ if path.starts_with('/') => quote(path),
        _ => quote(&format!("./{}", path.strip_prefix("~/").unwrap_or(path))),
    }
}

impl Session {
    /// Writes a remote file.
    pub fn write_file(&self, path: &str, content: &mut dyn Read) -> Result<(), Error> {
        self.write(path, &format!("cat > {}", quote_path(path)), content)
    }

    /// Copies a file, or a directory with all in it, to a remote path. Executable files stay so,
    /// and symbolic links are followed.
    pub fn upload(&self, source: &Path, destination: &str) -> Result<(), Error> {
        let local = |cause| Error::Local { path: source.to_owned(), cause };
        let (metadata, path) = (source.metadata().map_err(local)?, quote_path(destination));
        if !metadata.is_dir() {
            let mut command = format!("cat > {path}");
            if metadata.permissions().mode() & 0o100 != 0 {
                command += &format!(" && chmod +x {path}");
            }
            return self.write(destination, &command, &mut File::open(source).map_err(local)?);
        }
        self.write(destination, &format!("mkdir -p {path}"), &mut io::empty())?;
        for entry in source.read_dir().map_err(local)? {
            let entry = entry.map_err(local)?;
            self.upload(&entry.path(), &format!("{destination}/{}", entry.file_name().display()))?;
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
