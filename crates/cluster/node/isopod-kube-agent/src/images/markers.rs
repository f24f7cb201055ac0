//! A file for each image that the agent has pulled or copied, with the time of its last use.
//!
//! The file of a private image lists a hash of each login that has pulled it, one in a line. That
//! of any other image is empty.

use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::SystemTime;

use isopod_base::Digest;
use isopod_cri::v1::AuthConfig;

pub(super) struct Markers(pub(super) PathBuf);

impl Markers {
    fn path(&self, id: &str) -> PathBuf {
        self.0.join(id.replace(['/', '.'], "_"))
    }

    /// Records a use of an image, if it is the agent's.
    pub(super) fn touch(&self, id: &str) {
        let file = fs::File::options().append(true).open(self.path(id));
        // An image that the agent has not pulled has no marker.
        file.and_then(|file| file.set_modified(SystemTime::now())).ok();
    }

    pub(super) fn last_use(&self, id: &str) -> Option<SystemTime> {
        fs::metadata(self.path(id)).and_then(|marker| marker.modified()).ok()
    }

    pub(super) fn remove(&self, id: &str) {
        crate::remove_file(&self.path(id));
    }

    /// Records that a login, or nobody in particular, obtained an image. `is_new` says that the
    /// node did not have it before.
    pub(super) fn record(
        &self,
        id: &str,
        login: Option<&AuthConfig>,
        is_new: bool,
    ) -> io::Result<()> {
        let known = self.logins(id);
        let exists = self.last_use(id).is_some();
        let is_public = known.is_empty() && (exists || !is_new);
        if is_public || login.is_some_and(|login| known.contains(&hash(id, login))) {
            self.touch(id);
            return Ok(());
        }
        fs::create_dir_all(&self.0)?;
        let mut options = fs::File::options();
        std::os::unix::fs::OpenOptionsExt::mode(options.create(true).append(true), 0o600);
        let mut file = options.open(self.path(id))?;
        match login {
            Some(login) => writeln!(file, "{}", hash(id, login)).and_then(|()| file.sync_all()),
            None => file.set_len(0),
        }
    }

    pub(super) fn is_private(&self, id: &str) -> bool {
        !self.logins(id).is_empty()
    }

    /// Returns whether one of these logins has pulled the image.
    pub(super) fn admits(&self, id: &str, logins: &[AuthConfig]) -> bool {
        let known = self.logins(id);
        logins.iter().any(|login| known.contains(&hash(id, login)))
    }

    fn logins(&self, id: &str) -> Vec<String> {
        fs::read_to_string(self.path(id)).unwrap_or_default().lines().map(str::to_owned).collect()
    }
}

fn hash(id: &str, login: &AuthConfig) -> String {
    let mut identity = format!("{id}\0{}\0{}", login.username, login.password);
    // A login without tokens keeps the hash that earlier releases stored.
    if !login.identity_token.is_empty() || !login.registry_token.is_empty() {
        identity += &format!("\0{}\0{}", login.identity_token, login.registry_token);
    }
    Digest::sha256(identity.as_bytes()).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_known_by_its_password_or_its_token() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let token = |text: &str| AuthConfig { identity_token: text.into(), ..Default::default() };
        markers.record("a", Some(&token("secret")), true).unwrap();
        assert!(markers.admits("a", &[token("secret")]));
        assert!(!markers.admits("a", &[token("guess"), token("")]));

        let login = AuthConfig { username: "u".into(), password: "p".into(), ..Default::default() };
        assert_eq!(hash("a", &login), Digest::sha256(b"a\0u\0p").to_string());
    }
}
