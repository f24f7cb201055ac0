//! The SSH keys with which a machine is reached.
//!
//! Public boxes accept Vagrant's published key. isopod holds only that key's digest, and takes the
//! key from an installed Vagrant or downloads it.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use anyhow::{Context, Result};
use isopod_ssh::KeyPair;
use isopod_vagrantfile::texts;

use crate::project::Machine;
use crate::{checksum, host};

const SHARED_KEY_FILE: &str = "insecure_private_key";
const PUBLISHED_KEY_FILE: &str = "published_private_key";
const PUBLISHED_KEY_SHA256: &str =
    "c95842bf221d67a85a26796ba13fb58951985bffc01f399fa0d133b89fa08a52";
const PUBLISHED_KEY_URL: &str =
    "https://raw.githubusercontent.com/hashicorp/vagrant/v2.3.4/keys/vagrant";
const KEY_BYTES_MAX: usize = 64 << 10;
/// The directories in which packages of Vagrant put `vagrant-VERSION/keys/vagrant`.
const GEM_DIRECTORIES: [&str; 4] = [
    "/usr/share/rubygems-integration/all/gems",
    "/usr/share/vagrant/gems/gems",
    "/opt/vagrant/embedded/gems/gems",
    "/usr/share/gems/gems",
];

/// Machines start in parallel, and must agree on the files that they share.
static CREATING: Mutex<()> = Mutex::new(());

/// Returns the place where Vagrant keeps a user's copy of its published key.
fn users_copy() -> Result<PathBuf> {
    Ok(host::vagrant_home().context("HOME is not set")?.join(SHARED_KEY_FILE))
}

/// Returns the file of the key that this user's machines share if they get none of their own. It is
/// Vagrant's published key if Vagrant has stored that for the user, and otherwise generated.
fn shared_key_file() -> Result<PathBuf> {
    if let Some(file) = users_copy().ok().filter(|file| file.exists()) {
        return Ok(file);
    }

    let _creating = CREATING.lock();
    let file = host::home()?.join(SHARED_KEY_FILE);
    if !file.exists() {
        host::write(&file, &KeyPair::generate()?.private)?;
    }
    Ok(file)
}

/// Returns the shared key's line for `authorized_keys`.
pub(crate) fn shared_public_key() -> Result<String> {
    Ok(read(&shared_key_file()?)?.public)
}

pub(crate) fn read(file: &Path) -> Result<KeyPair> {
    let context = || format!("cannot read the key {}", file.display());
    KeyPair::parse(&fs::read_to_string(file).with_context(context)?).with_context(context)
}

/// Returns the file of Vagrant's published key, if that can be had without a download.
pub(crate) fn published_key_file() -> Result<Option<PathBuf>> {
    let copies = [users_copy().ok(), Some(host::home()?.join(PUBLISHED_KEY_FILE))];
    if let Some(file) = copies.into_iter().flatten().find(|file| file.exists()) {
        return Ok(Some(file));
    }

    let gems = GEM_DIRECTORIES.iter().flat_map(|directory| host::children(Path::new(directory)));
    let mut installed = gems.filter_map(|gem| fs::read(gem.join("keys/vagrant")).ok());
    Ok(installed.find_map(|key| store_published(&key).ok()))
}

/// Returns the file of Vagrant's published key, which it downloads if necessary.
pub(crate) fn obtain_published() -> Result<PathBuf> {
    if let Some(file) = published_key_file()? {
        return Ok(file);
    }
    let url =
        std::env::var("ISOPOD_DEVBOX_KEY_URL").unwrap_or_else(|_| PUBLISHED_KEY_URL.to_owned());
    let place = users_copy()?;
    download(&url).and_then(|key| store_published(&key)).with_context(|| {
        format!(
            "cannot get Vagrant's published key: save {url} as {} with mode 600",
            place.display()
        )
    })
}

fn download(url: &str) -> Result<Vec<u8>> {
    Ok(isopod_http::blocking::Client::from_environment()?.get(url)?.bytes(KEY_BYTES_MAX)?)
}

/// Keeps a private copy, because OpenSSH refuses a key that others can read.
fn store_published(key: &[u8]) -> Result<PathBuf> {
    checksum::verify("the key", &mut &*key, "sha256", PUBLISHED_KEY_SHA256)?;

    let _creating = CREATING.lock();
    let file = host::home()?.join(PUBLISHED_KEY_FILE);
    host::write(&file, str::from_utf8(key)?)?;
    Ok(file)
}

impl Machine<'_> {
    /// Returns the private keys to try, best first.
    pub(crate) fn key_files(&self) -> Result<Vec<PathBuf>> {
        let mut files =
            Vec::from_iter(Some(self.directory.join("private_key")).filter(|path| path.exists()));
        for path in texts(self.config.ssh("private_key_path")).iter().map(|path| self.path(path)) {
            // Vagrantfiles name the copy that Vagrant would have made.
            let is_published = path.ends_with(SHARED_KEY_FILE) && !path.exists();
            files.push(if is_published { obtain_published()? } else { path });
        }

        // A guest may know the generated key from before the user had Vagrant's.
        let shared = [
            Some(shared_key_file()?),
            Some(host::home()?.join(SHARED_KEY_FILE)),
            published_key_file()?,
        ];
        for file in shared.into_iter().flatten().filter(|file| file.exists()) {
            if !files.contains(&file) {
                files.push(file);
            }
        }
        Ok(files)
    }

    /// Returns the machine's own key, which is created once and is durable before a guest learns it.
    pub(crate) fn own_key(&self) -> Result<KeyPair> {
        let file = self.directory.join("private_key");
        if !file.exists() {
            host::write(&file, &KeyPair::generate()?.private)?;
        }
        read(&file)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_downloaded_key_with_another_digest_is_refused() -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let url = format!("http://{}/key", listener.local_addr()?);
        let other = KeyPair::generate()?.private;
        let response = format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{other}", other.len());
        std::thread::spawn(move || {
            let mut stream = listener.accept()?.0;
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            stream.write_all(response.as_bytes())
        });

        let key = download(&url)?;
        assert_eq!(key, other.as_bytes());
        let error = store_published(&key).expect_err("the digest differs").to_string();
        assert!(error.ends_with(&format!("not {PUBLISHED_KEY_SHA256}")), "{error}");
        Ok(())
    }
}
