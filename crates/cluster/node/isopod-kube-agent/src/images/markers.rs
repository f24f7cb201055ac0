//! A file for each image that the agent has pulled or copied, with the time of its last use.
//!
//! The file of a private image lists a hash of each login that has pulled it, and of each Secret
//! that has held such a login, one in a line. That of any other image is empty. A second file lists
//! the names under which the agent got the image.

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;
use std::time::SystemTime;

use isopod_base::{Digest, files};
use isopod_cri::v1::AuthConfig;

use super::credentials::Login;
use super::reference::full_name;

/// A line that makes an image private, and is the hash of no login.
const UNKNOWN_LOGIN: &[u8] = b"unknown\n";

pub(super) struct Markers(pub(super) PathBuf);

impl Markers {
    fn path(&self, id: &str) -> PathBuf {
        self.0.join(id.replace(['/', '.'], "_"))
    }

    /// Records a use of an image, if it is the agent's.
    pub(super) fn touch(&self, id: &str) {
        let file = fs::File::options().append(true).open(self.path(id));
        // An image that the agent has not pulled has no marker.
        if_present(id, file.and_then(|file| file.set_modified(SystemTime::now())));
    }

    /// Returns the time of an image's last use. An image without a readable marker has none, and
    /// so is never collected.
    pub(super) fn last_use(&self, id: &str) -> Option<SystemTime> {
        if_present(id, fs::metadata(self.path(id)).and_then(|marker| marker.modified()))
    }

    pub(super) fn remove(&self, id: &str) {
        crate::remove_file(&self.path(id));
        crate::remove_file(&self.names_path(id));
    }

    fn names_path(&self, id: &str) -> PathBuf {
        self.path(id).with_extension("names-v1")
    }

    /// Records that the agent has given an image a name that it did not have.
    pub(super) fn record_name(&self, id: &str, reference: &str) -> io::Result<()> {
        if self.has_name(id, reference) {
            return Ok(());
        }
        fs::create_dir_all(&self.0)?;
        let mut file = fs::File::options().create(true).append(true).open(self.names_path(id))?;
        writeln!(file, "{}", full_name(reference))
    }

    /// Returns whether a user of the engine has claimed an image, by giving it a tag of their own.
    pub(super) fn is_claimed(&self, id: &str, tags: &[String]) -> bool {
        // An earlier release recorded no names, so without a list a sole tag is taken for the
        // agent's. With a list it is checked, because the agent's tag may have moved on.
        let lacks_list = matches!(self.names_path(id).try_exists(), Ok(false));
        if lacks_list && tags.len() == 1 {
            return false;
        }
        !tags.iter().all(|tag| self.has_name(id, tag))
    }

    /// Returns whether the agent has given an image this name. If the list cannot be read, the name
    /// counts as a user's, which errs towards keeping the image.
    fn has_name(&self, id: &str, reference: &str) -> bool {
        let name = full_name(reference);
        let names = if_present(id, fs::read_to_string(self.names_path(id)));
        names.is_some_and(|text| text.lines().any(|it| it == name))
    }

    /// Records that an image was obtained, with a login or without. `is_new` says that the node
    /// did not have the image before.
    pub(super) fn record(&self, id: &str, login: Option<&Login>, is_new: bool) -> io::Result<()> {
        let known = self.logins(id)?;
        let has_marker = self.last_use(id).is_some();
        // A later pull with a login does not make a public image private. An image is public if
        // its marker is empty, or if the node had it before the agent first pulled it.
        let is_public = known.is_empty() && (has_marker || !is_new);
        let new_lines = login.map(|login| {
            let lines = proofs(id, login).into_iter().filter(|line| !known.contains(line));
            String::from_iter(lines.map(|line| line + "\n"))
        });
        if is_public || new_lines.as_deref() == Some("") {
            self.touch(id);
            return Ok(());
        }

        fs::create_dir_all(&self.0)?;
        let mut file =
            fs::File::options().create(true).append(true).mode(0o600).open(self.path(id))?;
        match new_lines {
            Some(lines) => file.write_all(lines.as_bytes()).and_then(|()| file.sync_all()),
            // An image that was obtained without a login is public, whoever has pulled it before.
            None => file.set_len(0),
        }
    }

    /// Makes an image without a marker private, so that every pod has to pull it first.
    pub(super) fn restrict(&self, id: &str) -> io::Result<()> {
        let path = self.path(id);
        if path.try_exists()? {
            return Ok(());
        }
        fs::create_dir_all(&self.0)?;
        files::replace(&path, UNKNOWN_LOGIN, 0o600).map_err(io::Error::other)
    }

    /// Returns whether pods need a login to use the image. If its marker cannot be read, they do.
    pub(super) fn is_private(&self, id: &str) -> bool {
        !self.logins(id).is_ok_and(|known| known.is_empty())
    }

    /// Returns whether one of these logins, or an earlier one of its Secret, has pulled the image.
    /// The kubelet has the same rule (KEP-2535).
    pub(super) fn admits(&self, id: &str, logins: &[Login]) -> bool {
        let known = match self.logins(id) {
            Ok(known) => known,
            Err(error) => {
                tracing::warn!(%error, image = id, "cannot read who may use the image");
                return false;
            }
        };
        let Some(login) = logins.iter().find(|login| known.contains(&hash(id, &login.auth))) else {
            return logins.iter().any(|login| known.contains(&secret_hash(id, login)));
        };

        // The Secret may be another than the one that pulled, and get a new token later.
        if let Err(error) = self.record(id, Some(login), false) {
            tracing::warn!(%error, image = id, "cannot record that a Secret may use the image");
        }
        true
    }

    fn logins(&self, id: &str) -> io::Result<Vec<String>> {
        match fs::read(self.path(id)) {
            Ok(bytes) => Ok(String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }
}

/// Returns the result of an access to an image's marker files, or `None` if the access failed. A
/// file may well be missing, so only other failures are logged.
fn if_present<T>(id: &str, result: io::Result<T>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(error) if error.kind() == io::ErrorKind::NotFound => None,
        Err(error) => {
            tracing::warn!(%error, image = id, "cannot access the image's marker");
            None
        }
    }
}

/// Returns the lines that a pull with a login adds to the image's marker.
fn proofs(id: &str, login: &Login) -> [String; 2] {
    [hash(id, &login.auth), secret_hash(id, login)]
}

/// The prefix keeps a crafted login from having the line of a Secret.
fn secret_hash(id: &str, login: &Login) -> String {
    format!("secret:{}", Digest::sha256(format!("{id}\0{}", login.secret).as_bytes()))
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
    fn an_image_is_the_agents_while_it_has_pulled_all_of_its_tags() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let tags = ["docker.io/library/web:c1", "web:c2", "web:mine"].map(String::from);
        markers.record_name("sha256:a", "web:c1").unwrap();
        markers.record_name("sha256:a", "docker.io/library/web:c2@sha256:b").unwrap();

        assert!(!markers.is_claimed("sha256:a", &tags[..2]));
        assert!(markers.is_claimed("sha256:a", &tags));
        markers.remove("sha256:a");
        assert!(markers.is_claimed("sha256:a", &tags[..2]));
    }

    #[test]
    fn a_users_tag_keeps_an_image_after_the_agents_tag_has_moved_on() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let tags = ["web:backup".to_owned()];
        markers.record_name("sha256:a", "web:latest").unwrap();

        assert!(markers.is_claimed("sha256:a", &tags));
        assert!(!markers.is_claimed("sha256:a", &["web:latest".to_owned()]));
        assert!(!markers.is_claimed("sha256:a", &[]));
        assert!(!markers.is_claimed("sha256:unlisted", &tags));
    }

    #[test]
    fn a_login_is_known_by_its_password_or_its_token() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let token = |text: &str| Login {
            auth: AuthConfig { identity_token: text.into(), ..Default::default() },
            secret: format!("shop/{text}/1"),
        };
        markers.record("a", Some(&token("secret")), true).unwrap();
        assert!(markers.admits("a", &[token("secret")]));
        assert!(!markers.admits("a", &[token("guess"), token("")]));

        let login = AuthConfig { username: "u".into(), password: "p".into(), ..Default::default() };
        assert_eq!(hash("a", &login), Digest::sha256(b"a\0u\0p").to_string());
    }

    #[test]
    fn a_restricted_image_admits_only_those_who_pull_it() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let logins = [Login::default()];
        markers.restrict("a").unwrap();
        assert!(markers.is_private("a") && !markers.admits("a", &logins));

        markers.record("a", logins.first(), false).unwrap();
        assert!(markers.is_private("a") && markers.admits("a", &logins));

        markers.record("a", None, false).unwrap();
        markers.restrict("a").unwrap();
        assert!(!markers.is_private("a"));
    }

    #[test]
    fn an_image_whose_marker_cannot_be_read_is_not_public() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        assert!(!markers.is_private("a"));

        fs::create_dir(markers.path("a")).unwrap();
        assert!(markers.is_private("a"));
    }

    #[test]
    fn a_secret_stays_admitted_when_it_gets_a_new_token() {
        let directory = tempfile::tempdir().unwrap();
        let markers = Markers(directory.path().into());
        let login = |secret: &str, password: &str| Login {
            auth: AuthConfig { password: password.into(), ..Default::default() },
            secret: secret.into(),
        };
        markers.record("a", Some(&login("shop/logins/1", "one")), true).unwrap();
        markers.record("b", Some(&login("bank/logins/9", "nine")), true).unwrap();

        for (image, secret, password, is_admitted) in [
            ("a", "shop/logins/1", "two", true),
            ("b", "shop/logins/1", "two", false),
            ("a", "shop/logins/2", "two", false),
            ("a", "blog/logins/3", "two", false),
            ("a", "blog/logins/3", "one", true),
            ("a", "blog/logins/3", "two", true),
        ] {
            let logins = [login(secret, password)];
            assert_eq!(markers.admits(image, &logins), is_admitted, "{image} {secret} {password}");
        }
    }
}
