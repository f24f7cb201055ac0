//! Builds the image for tasks that name none, from the toolbox beside this binary.
//!
//! The applets are in `/usr/bin` and in `/.isopod/bin`, and `/bin` and `/lib` are links into `/usr`.
//! The image therefore works by itself, and also with the host's `/usr` mounted over its own.

use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use http::Method;
use isopod_base::Digest;
use isopod_client::{Client, ClientError, Payload, image_path, query};
use isopod_tar::{Entry, Kind, Writer};

const REPOSITORY: &str = "localhost/isopod/task";
const SEARCH_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/.isopod/bin";
const PASSWD: &str = "root:x:0:0:root:/mnt/mesos/sandbox:/bin/sh\nnobody:x:65534:65534:nobody:/mnt/mesos/sandbox:/bin/sh\n";
const GROUP: &str = "root:x:0:\nnogroup:x:65534:\n";
/// The host's public files that the programs in its `/usr` need.
const HOST_FILES: [&str; 4] = [
    "/etc/ld.so.cache",
    "/etc/os-release",
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
];

#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot build its archive")]
    Archive(#[source] io::Error),
    #[error(transparent)]
    Engine(#[from] ClientError),
    #[error("the engine refused it: {0}")]
    Refused(String),
}

pub(super) struct TaskImage {
    pub(super) name: String,
    pub(super) has_toolbox: bool,
}

pub(super) fn has_merged_usr() -> bool {
    Path::new("/usr/bin/sh").exists()
}

/// Returns the image, which is imported if necessary, or `None` if the engine still has `known`.
pub(super) async fn ensure(
    engine: &Client,
    known: Option<&str>,
) -> Result<Option<TaskImage>, Error> {
    let exists = async |name: &str| {
        engine
            .call(Method::GET, &format!("/images/{}/json", image_path(name)), Payload::Empty)
            .await
            .is_ok()
    };
    if let Some(name) = known
        && exists(name).await
    {
        return Ok(None);
    }

    let toolbox = toolbox();
    let has_toolbox = toolbox.is_some();
    let built = tokio::task::spawn_blocking(|| {
        archive(toolbox).map(|bytes| (Digest::sha256(&bytes), bytes))
    })
    .await;
    let (digest, archive) =
        built.unwrap_or_else(|error| Err(error.into())).map_err(Error::Archive)?;
    let name = format!("{REPOSITORY}:{}", digest.short());
    if !exists(&name).await {
        let changes = format!("ENV PATH={SEARCH_PATH}");
        let parameters = query(&[
            ("fromSrc", "-"),
            ("repo", REPOSITORY),
            ("tag", digest.short()),
            ("changes", &changes),
        ]);
        let output = engine
            .bytes(
                Method::POST,
                &format!("/images/create{parameters}"),
                Payload::Whole(Some(archive.into())),
            )
            .await?;
        if !exists(&name).await {
            return Err(Error::Refused(String::from_utf8_lossy(&output).trim().into()));
        }
    }
    Ok(Some(TaskImage { name, has_toolbox }))
}

fn toolbox() -> Option<PathBuf> {
    let beside = std::env::current_exe().ok()?.with_file_name("isobox");
    let on_path = std::env::var_os("PATH").unwrap_or_default();
    let on_path = std::env::split_paths(&on_path).map(|directory| directory.join("isobox"));
    [beside].into_iter().chain(on_path).find(|path| path.is_file())
}

fn archive(toolbox: Option<PathBuf>) -> io::Result<Vec<u8>> {
    let mut archive = Archive(Writer::new(Vec::new()));
    for directory in [
        ".isopod",
        ".isopod/bin",
        "etc",
        "etc/alternatives",
        "usr",
        "usr/bin",
        "usr/sbin",
        "usr/lib",
        "var",
    ] {
        archive.add(directory, Kind::Directory, 0o755, b"")?;
    }
    for directory in ["tmp", "var/tmp"] {
        archive.add(directory, Kind::Directory, 0o1777, b"")?;
    }
    for name in ["bin", "sbin", "lib", "lib32", "lib64"] {
        archive.link(name, format!("usr/{name}"))?;
    }
    archive.add("etc/passwd", Kind::File, 0o644, PASSWD.as_bytes())?;
    archive.add("etc/group", Kind::File, 0o644, GROUP.as_bytes())?;
    for path in HOST_FILES {
        if let Ok(content) = std::fs::read(path) {
            archive.add(&path[1..], Kind::File, 0o644, &content)?;
        }
    }
    // Debian reaches programs such as awk and java through these links.
    let alternatives = std::fs::read_dir("/etc/alternatives").into_iter().flatten().flatten();
    let mut links: Vec<_> = alternatives
        .filter_map(|entry| Some((entry.file_name(), entry.path().read_link().ok()?)))
        .collect();
    links.sort();
    for (name, target) in links {
        archive.link(Path::new("etc/alternatives").join(name), target)?;
    }
    match toolbox {
        Some(toolbox) => archive.add_toolbox(&toolbox)?,
        None => tracing::warn!(
            "isobox is not beside isopod, so Mesos tasks without an image have only the host's tools"
        ),
    }
    archive.0.finish()
}

/// A tar archive whose entries belong to root and have the time 0, so that its digest is stable.
struct Archive(Writer<Vec<u8>>);

impl Archive {
    fn add_toolbox(&mut self, toolbox: &Path) -> io::Result<()> {
        self.add(".isopod/isobox", Kind::File, 0o755, &std::fs::read(toolbox)?)?;
        let applets = Command::new(toolbox).arg("--list").output()?.stdout;
        for applet in String::from_utf8_lossy(&applets).lines() {
            self.link(format!(".isopod/bin/{applet}"), "/.isopod/isobox")?;
            self.link(format!("usr/bin/{applet}"), "/.isopod/isobox")?;
        }
        Ok(())
    }

    fn add(&mut self, path: &str, kind: Kind, mode: u32, content: &[u8]) -> io::Result<()> {
        let entry =
            Entry { size: content.len() as u64, ..Entry::plain(path.as_bytes(), kind, mode) };
        self.0.copy(&entry, &mut &content[..])
    }

    fn link(&mut self, path: impl AsRef<Path>, target: impl AsRef<Path>) -> io::Result<()> {
        let path = path.as_ref().as_os_str().as_bytes();
        let link = target.as_ref().as_os_str().as_bytes().to_vec();
        self.0.header(&Entry { link, ..Entry::plain(path, Kind::Symlink, 0o777) })
    }
}
