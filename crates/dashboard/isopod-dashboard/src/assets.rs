//! The page's files: embedded at build time, or read from a directory.

use std::path::PathBuf;

use bytes::Bytes;

const EMBEDDED: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/bundle.rs"));

/// The only files that are served: the path in the URL, the file's name and its media type.
const FILES: [(&str, &str, &str); 5] = [
    ("/", "index.html", "text/html; charset=utf-8"),
    ("/app.js", "app.js", "text/javascript; charset=utf-8"),
    ("/app.css", "app.css", "text/css; charset=utf-8"),
    ("/icon.svg", "icon.svg", "image/svg+xml"),
    ("/licenses.txt", "licenses.txt", "text/plain; charset=utf-8"),
];

/// The source of the page.
pub(crate) enum Assets {
    Embedded,
    Directory(PathBuf),
}

impl Assets {
    /// Checks that every file exists. The error says how to get them.
    pub(crate) fn check(&self) -> anyhow::Result<()> {
        let Some((_, name, _)) = FILES.iter().find(|(_, name, _)| self.read(name).is_none()) else {
            return Ok(());
        };
        let problem = match self {
            Self::Embedded => "this isopod was built without the dashboard's page".to_owned(),
            Self::Directory(directory) => format!("cannot read {}", directory.join(name).display()),
        };
        anyhow::bail!(
            "{problem}\n\n\
             Build the page in isopod's source tree, with Node.js 18 or newer:\n  \
             scripts/build-dashboard\n\
             Then run cargo build again, or use the page with this binary:\n  \
             isopod dashboard --assets crates/dashboard/web/dist\n\
             scripts/install and the Debian package include the page."
        )
    }

    /// Returns the media type and the content for a URL's path.
    pub(crate) fn get(&self, path: &str) -> Option<(&'static str, Bytes)> {
        let (_, name, media_type) = FILES.iter().find(|(url, ..)| *url == path)?;
        Some((media_type, self.read(name)?))
    }

    fn read(&self, name: &str) -> Option<Bytes> {
        match self {
            Self::Embedded => {
                EMBEDDED.iter().find(|file| file.0 == name).map(|file| Bytes::from_static(file.1))
            }
            Self::Directory(directory) => std::fs::read(directory.join(name)).ok().map(Bytes::from),
        }
    }
}
