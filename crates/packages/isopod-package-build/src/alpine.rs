//! Alpine's repositories and signing key, for `isopod/base`.
//!
//! The key is not part of isopod. It is downloaded or read from a folder, and accepted only by its
//! digest, so its source need not be trusted.

use isopod_apk_db::{Error, download, local_path, printable};
use isopod_base::Digest;

/// The release whose layout and `apk` the base image has.
pub(crate) const BRANCH: &str = "v3.25";
pub(crate) const MIRROR: &str = "https://dl-cdn.alpinelinux.org/alpine";
pub(crate) const KEYS: &str = "https://alpinelinux.org/keys";

/// The oldest minor version of Alpine 3 that is known to be signed with the pinned keys.
const OLDEST_MINOR: u32 = 16;
const KEY_LIMIT_BYTES: u64 = 64 << 10;

/// A signing key that is known by the SHA-256 of its file.
#[derive(Debug)]
pub(crate) struct PinnedKey<'a> {
    arch: &'a str,
    pub(crate) name: &'a str,
    sha256: &'a str,
}

/// The digests are those of the files in jirutka/setup-alpine and in
/// alpinelinux/alpine-chroot-install. `main/alpine-keys` of aports lists the same files by SHA-512.
static PINNED_KEYS: [PinnedKey<'_>; 2] = [
    PinnedKey {
        arch: "x86_64",
        name: "alpine-devel@lists.alpinelinux.org-6165ee59.rsa.pub",
        sha256: "207e4696d3c05f7cb05966aee557307151f1f00217af4143c1bcaf33b8df733f",
    },
    PinnedKey {
        arch: "aarch64",
        name: "alpine-devel@lists.alpinelinux.org-616ae350.rsa.pub",
        sha256: "d11f6b21c61b4274e182eb888883a8ba8acdbf820dcc7a6d82a7d9fc2fd2836d",
    },
];

/// Returns the lines of `/etc/apk/repositories` for a branch, such as `v3.23` or `edge`.
pub(crate) fn repositories(mirror: &str, branch: &str) -> Result<[String; 2], Error> {
    if !matches!((branch, minor(branch)), ("edge" | "latest-stable", _) | (_, Some(OLDEST_MINOR..)))
    {
        return Err(Error::Refused(format!(
            "--alpine-branch {branch}: expected edge, latest-stable, or v3.{OLDEST_MINOR} or later"
        )));
    }
    let mirror = mirror.trim_end_matches('/');
    Ok(["main", "community"].map(|section| format!("{mirror}/{branch}/{section}")))
}

/// Returns the first release of a branch, such as `3.23.0`. `edge` and `latest-stable` have none.
pub(crate) fn release(branch: &str) -> Option<String> {
    minor(branch).map(|minor| format!("3.{minor}.0"))
}

fn minor(branch: &str) -> Option<u32> {
    branch.strip_prefix("v3.")?.parse().ok()
}

/// Returns the key that signs Alpine's repositories for an architecture.
pub(crate) fn pinned_key(arch: &str) -> Result<&'static PinnedKey<'static>, Error> {
    PINNED_KEYS.iter().find(|key| key.arch == arch).ok_or_else(|| {
        Error::Refused(format!(
            "Alpine's key for {arch} is not known: use --repository and --keyring"
        ))
    })
}

impl PinnedKey<'_> {
    /// Returns the key's file from `source`, which is a folder or the URL of one.
    pub(crate) fn fetch(&self, source: &str) -> Result<Vec<u8>, Error> {
        let name = match local_path(source) {
            Some(_) => self.name.to_owned(),
            None => self.name.replace('@', "%40"),
        };
        let location = format!("{}/{name}", source.trim_end_matches('/'));
        let pem = download(&location, KEY_LIMIT_BYTES).map_err(|error| {
            Error::Refused(format!(
                "cannot get Alpine's signing key: {error}; --alpine-keys DIR takes it from a folder"
            ))
        })?;

        let digest = Digest::sha256(&pem);
        if digest.hex() != self.sha256 {
            return Err(Error::Refused(format!(
                "{} is not Alpine's signing key: its SHA-256 is {}, not {}",
                printable(&location),
                digest.hex(),
                self.sha256
            )));
        }
        Ok(pem)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    /// Answers one request on loopback. Returns the URL, and a thread that ends with the request line.
    fn serve(body: &'static str) -> (String, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/keys/", listener.local_addr().unwrap());
        let server = std::thread::spawn(move || {
            let (mut stream, _) = listener.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let mut head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{body}", body.len())
                .unwrap();
            head.remove(0)
        });
        (url, server)
    }

    #[test]
    fn a_key_is_accepted_only_by_its_digest() {
        let digest = Digest::sha256(b"key");
        let key = PinnedKey { arch: "x86_64", name: "a@b.rsa.pub", sha256: digest.hex() };

        let (url, server) = serve("key");
        assert_eq!(key.fetch(&url).unwrap(), b"key");
        assert_eq!(server.join().unwrap(), "GET /keys/a%40b.rsa.pub HTTP/1.1");
        let error = key.fetch(&serve("other").0).unwrap_err();
        assert!(error.to_string().contains("is not Alpine's signing key"), "{error}");

        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join(key.name), "key").unwrap();
        assert_eq!(key.fetch(folder.path().to_str().unwrap()).unwrap(), b"key");
    }

    #[test]
    fn the_base_layout_names_the_release_for_scanners() {
        let tree = crate::baselayout::tree(release("v3.22").as_deref()).unwrap();
        assert_eq!(tree.text("etc/alpine-release"), "3.22.0\n");
        assert!(tree.text("etc/os-release").contains("ID_LIKE=alpine\nVERSION_ID=3.22.0\n"));
        assert_eq!(release("edge"), None);
    }

    #[test]
    fn only_branches_that_the_keys_sign_are_listed() {
        assert_eq!(repositories("/m/", "v3.22").unwrap(), ["/m/v3.22/main", "/m/v3.22/community"]);
        assert!(repositories("/m", "edge").is_ok() && repositories("/m", BRANCH).is_ok());
        for branch in ["v3.14", "3.22", "v3.22.1", ""] {
            assert!(repositories("/m", branch).is_err(), "{branch}");
        }
    }
}
