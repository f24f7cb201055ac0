//! The user's choice of an ACME CA, and its flags. Without that choice, no CA is contacted.

use std::fmt;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use instant_acme::{ExternalAccountKey, LetsEncrypt};
use isopod_command::{Flag, Parsed, text};
use isopod_http::{Scheme, Url};

pub(super) const SERVERS: &str = "letsencrypt, letsencrypt-staging or an https:// URL";
pub(super) const CHALLENGES: &str = "http-01, tls-alpn-01 or dns-01";

/// The flags of `isopod server`.
pub const FLAGS: &[Flag] = &[
    text("acme-ca-file", ' ', "CA certificate to trust for the ACME server itself"),
    text("acme-challenge", ' ', "Only challenge to use: http-01, tls-alpn-01 or dns-01"),
    text("acme-eab-key-file", ' ', "File with the key of an external account binding"),
    text("acme-eab-key-id", ' ', "Key ID of an external account binding"),
    text("acme-email", ' ', "Contact address of the ACME account"),
    text(
        "acme-server",
        ' ',
        "CA to get certificates from, accepting its terms: letsencrypt, letsencrypt-staging or a URL",
    ),
];

/// The settings of ACME.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AcmeOptions {
    /// The URL of the CA's directory.
    pub directory: String,
    /// The account's contact address.
    pub email: Option<String>,
    /// A PEM file of CAs to trust for the directory, besides the system's.
    pub ca_file: Option<PathBuf>,
    /// Whether the CA may ask on port 80.
    pub uses_http: bool,
    /// Whether the CA may ask on port 443.
    pub uses_tls_alpn: bool,
    /// Whether DNS-01 is used for a host whose zone has a provider. A wildcard always needs it.
    pub uses_dns: bool,
    /// The kind of certificate, among those that the CA offers.
    pub profile: Option<String>,
    /// The binding that some CAs require for a new account.
    pub external_account: Option<ExternalAccount>,
    /// The CA that is asked while this one gives no certificate. Its own fallback is not.
    pub fallback: Option<Box<AcmeOptions>>,
    pub(super) route_choice: RouteChoice,
}

/// The part of the settings that a host's route has chosen itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RouteChoice {
    None,
    /// The challenge, the profile or the fallback, and not the CA.
    Details,
    Authority,
}

/// The credentials of an external account binding (RFC 8555, section 7.3.4).
#[derive(Clone, PartialEq, Eq)]
pub struct ExternalAccount {
    key_id: String,
    key: Vec<u8>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChallengeChoice {
    Http,
    TlsAlpn,
    Dns,
}

/// A mistake in the flags.
#[derive(Debug, thiserror::Error)]
pub enum OptionsError {
    /// A flag has no effect without the server.
    #[error("--{0} needs --acme-server")]
    NoServer(&'static str),
    /// The server is unknown.
    #[error("--acme-server: {0:?} is not {SERVERS}")]
    Server(String),
    /// The challenge is unknown.
    #[error("--acme-challenge: {0:?} is not {CHALLENGES}")]
    Challenge(String),
    /// The CA file is unreadable.
    #[error("--acme-ca-file")]
    CaFile(#[source] isopod_tls::TlsError),
    /// The external account binding is incomplete or malformed.
    #[error("--acme-eab-key-id and --acme-eab-key-file: {0}")]
    ExternalAccount(String),
}

/// Returns the URL of the directory that a name or a URL stands for.
pub(super) fn directory_of(server: &str) -> Option<String> {
    let url = match server {
        "letsencrypt" => LetsEncrypt::Production.url(),
        "letsencrypt-staging" => LetsEncrypt::Staging.url(),
        url if Url::parse(url).is_ok_and(|url| url.scheme() == Scheme::Https) => url,
        _ => return None,
    };
    Some(url.to_owned())
}

impl ChallengeChoice {
    pub(super) fn parse(name: &str) -> Option<Self> {
        match name {
            "http-01" => Some(Self::Http),
            "tls-alpn-01" => Some(Self::TlsAlpn),
            "dns-01" => Some(Self::Dns),
            _ => None,
        }
    }
}

impl ExternalAccount {
    /// Reads a key in base64url, as CAs hand it out.
    pub fn new(key_id: &str, key: &str) -> Result<Self, OptionsError> {
        let key = key.trim().trim_end_matches('=').replace('+', "-").replace('/', "_");
        let key = URL_SAFE_NO_PAD.decode(key).ok().filter(|key| !key.is_empty());
        let key = key.ok_or(OptionsError::ExternalAccount("the key is not base64url".into()))?;
        Ok(Self { key_id: key_id.to_owned(), key })
    }

    fn read(key_id: Option<&str>, key_file: Option<&str>) -> Result<Option<Self>, OptionsError> {
        match (key_id, key_file) {
            (None, None) => Ok(None),
            (Some(key_id), Some(path)) => {
                let unreadable = |error| OptionsError::ExternalAccount(format!("{path}: {error}"));
                Self::new(key_id, &isopod_base::text::read(path).map_err(unreadable)?).map(Some)
            }
            _ => Err(OptionsError::ExternalAccount("one needs the other".into())),
        }
    }

    pub(super) fn to_key(&self) -> ExternalAccountKey {
        ExternalAccountKey::new(self.key_id.clone(), &self.key)
    }
}

impl fmt::Debug for ExternalAccount {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter
            .debug_struct("ExternalAccount")
            .field("key_id", &self.key_id)
            .finish_non_exhaustive()
    }
}

impl AcmeOptions {
    /// Returns the settings for a directory's URL, with all challenges.
    pub fn new(directory: impl Into<String>) -> Self {
        let directory = directory.into();
        Self {
            directory,
            email: None,
            ca_file: None,
            uses_http: true,
            uses_tls_alpn: true,
            uses_dns: true,
            profile: None,
            external_account: None,
            fallback: None,
            route_choice: RouteChoice::None,
        }
    }

    /// Reads [`FLAGS`]. Returns `None` unless they name a CA.
    pub fn from_flags(flags: &Parsed) -> Result<Option<Self>, OptionsError> {
        Self::from_values(|name| flags.get(name))
    }

    /// Like [`Self::from_flags`], with a function that returns the value of a flag.
    pub fn from_values<'a>(
        value: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Option<Self>, OptionsError> {
        let Some(server) = value("acme-server") else {
            let stray = FLAGS.iter().find(|flag| value(flag.long).is_some());
            return stray.map_or(Ok(None), |flag| Err(OptionsError::NoServer(flag.long)));
        };
        let directory = directory_of(server).ok_or_else(|| OptionsError::Server(server.into()))?;
        let mut options = Self::new(directory);

        if let Some(name) = value("acme-challenge") {
            let choice = ChallengeChoice::parse(name);
            options.restrict_to(choice.ok_or_else(|| OptionsError::Challenge(name.into()))?);
        }
        options.external_account =
            ExternalAccount::read(value("acme-eab-key-id"), value("acme-eab-key-file"))?;
        options.email = value("acme-email").map(String::from);
        options.ca_file = value("acme-ca-file").map(PathBuf::from);
        if let Some(file) = &options.ca_file {
            isopod_tls::read_certificates(file).map_err(OptionsError::CaFile)?;
        }
        Ok(Some(options))
    }

    /// Returns the URL of the directory, and that of the fallback's.
    pub fn directories(&self) -> impl Iterator<Item = &str> {
        [self].into_iter().chain(self.fallback.as_deref()).map(|it| it.directory.as_str())
    }

    pub(super) fn is_lets_encrypt(&self) -> bool {
        [LetsEncrypt::Production, LetsEncrypt::Staging].iter().any(|it| it.url() == self.directory)
    }

    pub(super) fn restrict_to(&mut self, choice: ChallengeChoice) {
        self.uses_http = choice == ChallengeChoice::Http;
        self.uses_tls_alpn = choice == ChallengeChoice::TlsAlpn;
        self.uses_dns = choice == ChallengeChoice::Dns;
    }
}
