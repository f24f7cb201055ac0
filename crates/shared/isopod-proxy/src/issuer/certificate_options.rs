//! The keys by which a route chooses the source of its certificate.

use std::path::{Path, PathBuf};

use super::options::{self, AcmeOptions, ChallengeChoice, RouteChoice};
use crate::SettingError;

/// A route's options for its certificate. The default leaves all to the proxy's own settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CertificateOptions {
    directory: Option<String>,
    fallback_directory: Option<String>,
    profile: Option<String>,
    challenge: Option<ChallengeChoice>,
    chain_file: Option<PathBuf>,
    key_file: Option<PathBuf>,
}

impl CertificateOptions {
    pub(crate) fn set(&mut self, key: &str, value: &str) -> Result<(), SettingError> {
        let invalid = |expected: &str| SettingError::invalid(value, expected);
        let file = || {
            let path = Some(PathBuf::from(value)).filter(|path| path.is_absolute());
            path.ok_or_else(|| invalid("the absolute path of a file on the engine's machine"))
        };
        match key {
            "acme_server" => {
                let directory = options::directory_of(value);
                self.directory = Some(directory.ok_or_else(|| invalid(options::SERVERS))?);
            }
            "acme_fallback_server" => {
                let directory = options::directory_of(value);
                self.fallback_directory = Some(directory.ok_or_else(|| invalid(options::SERVERS))?);
            }
            "acme_challenge" => {
                let choice = ChallengeChoice::parse(value);
                self.challenge = Some(choice.ok_or_else(|| invalid(options::CHALLENGES))?);
            }
            "acme_profile"
                if value.is_empty() || !value.bytes().all(|it| it.is_ascii_graphic()) =>
            {
                return Err(invalid("one of the CA's profiles, such as shortlived"));
            }
            "acme_profile" => self.profile = Some(value.to_owned()),
            "certificate" => self.chain_file = Some(file()?),
            "certificate_key" => self.key_file = Some(file()?),
            _ => return Err(SettingError::Unsupported),
        }
        Ok(())
    }

    /// Checks that the keys fit together. An error has the key to blame.
    pub(crate) fn check(&self, has_tls: bool) -> Result<(), (&'static str, SettingError)> {
        let conflict = |key, reason: &'static str| Err((key, SettingError::conflict(reason)));
        let acme_key = self.first_acme_key();
        let has_chain = self.chain_file.is_some();
        let has_key = self.key_file.is_some();

        let first_key = acme_key
            .or(has_chain.then_some("certificate"))
            .or(has_key.then_some("certificate_key"));
        if !has_tls && let Some(key) = first_key {
            return conflict(key, "it has no effect while tls is off");
        }

        let lacks_chain = has_key && !has_chain;
        match acme_key {
            Some(key) if has_chain => conflict(key, "it has no effect beside certificate"),
            Some(_) if lacks_chain => Err(("certificate", SettingError::Missing)),
            None if lacks_chain => conflict("certificate_key", "it needs certificate"),
            _ => Ok(()),
        }
    }

    /// Returns the first of the `acme_*` keys that is set.
    fn first_acme_key(&self) -> Option<&'static str> {
        let given = [
            ("acme_server", self.directory.is_some()),
            ("acme_fallback_server", self.fallback_directory.is_some()),
            ("acme_profile", self.profile.is_some()),
            ("acme_challenge", self.challenge.is_some()),
        ];
        given.into_iter().find(|(_, is_given)| *is_given).map(|(key, _)| key)
    }

    /// Returns the files of the user's own chain and key. One file may hold both.
    pub fn files(&self) -> Option<(&Path, &Path)> {
        let chain = self.chain_file.as_deref()?;
        Some((chain, self.key_file.as_deref().unwrap_or(chain)))
    }

    /// Returns the CA's directory, if the route names one.
    pub fn directory(&self) -> Option<&str> {
        self.directory.as_deref()
    }

    /// Returns the directory of the fallback CA, if the route names one.
    pub fn fallback_directory(&self) -> Option<&str> {
        self.fallback_directory.as_deref()
    }

    /// Returns the settings for an order, given those of a route without options.
    pub fn resolve(&self, usual: Option<&AcmeOptions>) -> Option<AcmeOptions> {
        self.resolve_with(usual, usual)
    }

    /// Like [`Self::resolve`], with settings of its own for the fallback CA.
    pub fn resolve_with(
        &self,
        usual: Option<&AcmeOptions>,
        for_fallback: Option<&AcmeOptions>,
    ) -> Option<AcmeOptions> {
        let directory = self.directory().or(usual.map(|it| it.directory.as_str()))?;
        let mut options = self.options_for(directory, usual);
        // The fallback does not get the route's profile, whose name means nothing to another CA.
        options.profile = self.profile.clone().or(options.profile);

        let fallback = self.fallback_directory().filter(|&it| it != directory);
        options.fallback =
            fallback.map(|directory| Box::new(self.options_for(directory, for_fallback)));

        options.route_choice = match self.directory {
            Some(_) => RouteChoice::Authority,
            None if *self != Self::default() => RouteChoice::Details,
            None => RouteChoice::None,
        };
        Some(options)
    }

    /// Returns the settings for the CA at `directory`, with as much of `usual` as applies there.
    fn options_for(&self, directory: &str, usual: Option<&AcmeOptions>) -> AcmeOptions {
        let mut options = match usual {
            Some(usual) if usual.directory == directory => usual.clone(),
            // Trust and credentials belong to one CA.
            Some(usual) => AcmeOptions {
                directory: directory.to_owned(),
                ca_file: None,
                external_account: None,
                ..usual.clone()
            },
            None => AcmeOptions::new(directory),
        };
        if let Some(choice) = self.challenge {
            options.restrict_to(choice);
        }
        options
    }
}
