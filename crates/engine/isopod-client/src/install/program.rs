//! The programs that an installation sends: this machine's, or those of another server.

use std::io;
use std::path::Path;

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};

use super::ANSWER_MAX_BYTES;
use crate::Endpoint;

/// The programs that are installed too, if they lie beside isopod.
pub(super) const COMPANIONS: [&str; 1] = ["isobox"];

/// The script that reads a program's name, and prints its size, or `none`, and then its content.
const DOWNLOAD: &str = r#"set -e; read -r name; main=$(readlink -f "$(command -v isopod)")
if [ "$name" = isopod ]; then file=$main; else file=${main%/*}/$name; fi
[ -f "$file" ] || { echo; echo isopod-size none; exit; }
size=$(wc -c <"$file"); echo; echo isopod-size $size; cat "$file""#;

/// A program that is open for reading.
pub(super) struct Program {
    pub(super) name: &'static str,
    pub(super) size: u64,
    pub(super) content: Box<dyn AsyncRead + Send + Unpin>,
}

impl Program {
    /// Opens this program and its companions.
    pub(super) async fn own() -> io::Result<Vec<Self>> {
        let own = std::env::current_exe()?;
        let companions = COMPANIONS.map(|name| (name, own.with_file_name(name)));
        // Companions are optional: isopod is installed without one that cannot be found.
        let present = companions.into_iter().filter(|(_, path)| path.is_file());

        let mut programs = Vec::new();
        for (name, path) in present.chain([("isopod", Path::new("/proc/self/exe").to_owned())]) {
            let file = tokio::fs::File::open(path).await?;
            let size = file.metadata().await?.len();
            programs.push(Self { name, size, content: Box::new(file) });
        }
        Ok(programs)
    }

    /// Starts to read a program of another machine. Returns `None` if that lacks it.
    pub(super) async fn download(
        endpoint: &Endpoint,
        name: &'static str,
    ) -> io::Result<Option<Self>> {
        let mut stream = endpoint.run_over_ssh(DOWNLOAD)?;
        stream.write_all(format!("{name}\n").as_bytes()).await?;
        let mut content = BufReader::new(stream);

        // A login script may print anything before the size.
        let mut lines = (&mut content).take(ANSWER_MAX_BYTES).split(b'\n');
        while let Some(line) = lines.next_segment().await? {
            match String::from_utf8_lossy(&line).strip_prefix("isopod-size ") {
                Some("none") => return Ok(None),
                Some(size) => {
                    let size = size.parse().map_err(io::Error::other)?;
                    return Ok(Some(Self { name, size, content: Box::new(content) }));
                }
                None => {}
            }
        }
        Err(io::Error::other(format!("it has not sent its {name}")))
    }
}
