//! TLS settings for each host: which authorities are trusted, and which key is shown.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::SystemTime;

use isopod_base::lock;
use isopod_tls::{Identity, TlsError};
use rustls::client::danger::ServerCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, RootCertStore};

use crate::error::{ConfigError, RequestError, io_words};
use crate::options::Options;

/// Most files of one directory that are read.
const MAX_FILES: usize = 64;
/// Hosts whose settings are kept; redirects to storage may name many.
const MAX_HOSTS: usize = 256;

/// Rules for verifying the server of a request.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Trust {
    /// Accept any certificate.
    pub insecure: bool,
    /// Also use the certificate directory of this `host[:port]`: a registry's settings apply to
    /// its token server and its blob storage.
    pub on_behalf_of: Option<String>,
    /// Addresses to which no connection is made, whichever name or redirect leads there.
    pub closed_addresses: &'static [std::net::IpAddr],
}

/// Rules for verifying every server of a client, as `RootCAs` and `ServerName` in Go's
/// `tls.Config`.
#[derive(Debug, Clone, Default)]
pub struct Verification {
    /// Trust only the CAs that the options name, and not the system's.
    pub without_system_roots: bool,
    /// The name to ask for and to verify, in place of the URL's host. A proxy keeps its own.
    pub server_name: Option<String>,
}

/// The TLS code of a client. These are function pointers, so that a program links only what it uses.
#[derive(Debug, Clone, Copy)]
pub struct TlsSupport {
    system_roots: fn() -> RootCertStore,
    configure: Configure,
}

/// Makes the settings that trust these CAs, or else any server.
type Configure = fn(Option<Arc<RootCertStore>>, Option<Identity>) -> Result<ClientConfig, TlsError>;

impl TlsSupport {
    /// Accepts what Go's client accepts.
    pub const FULL: Self = Self {
        system_roots: isopod_tls::system_roots,
        configure: |roots, identity| match roots {
            Some(roots) => isopod_tls::client(roots, identity),
            None => isopod_tls::client_of_any(identity),
        },
    };

    /// Leaves out the curve P-521, the CAs for a system that has none, and servers whose
    /// certificate is marked as a CA's without being trusted itself.
    pub const BASIC: Self = Self { system_roots: native_roots, configure: basic_config };
}

/// A host's settings, with the files that they were made from.
type Cached = (HostFiles, Arc<ClientConfig>);

/// Makes and keeps the settings.
#[derive(Debug)]
pub(crate) struct TlsSettings {
    support: TlsSupport,
    directories: Vec<PathBuf>,
    authority_files: Vec<PathBuf>,
    client_certificate: Option<(PathBuf, PathBuf)>,
    pub(crate) verification: Verification,
    system: OnceLock<Result<Arc<RootCertStore>, ConfigError>>,
    hosts: Mutex<HashMap<(String, Trust), Cached>>,
}

impl TlsSettings {
    pub(crate) fn new(config: &Options, support: TlsSupport) -> Self {
        Self {
            support,
            directories: config.certificate_directories.clone(),
            authority_files: config.authority_files.clone(),
            client_certificate: config.client_certificate.clone(),
            verification: Verification::default(),
            system: OnceLock::new(),
            hosts: Mutex::default(),
        }
    }

    /// Returns the settings for `authority` (`host[:port]`). Its directories are listed for each
    /// connection, so a certificate that is added later needs no restart.
    pub(crate) fn for_host(
        &self,
        authority: &str,
        trust: &Trust,
    ) -> Result<Arc<ClientConfig>, ConfigError> {
        let mut files = HostFiles::default();
        files.add(&self.directories, authority)?;
        if let Some(other) = trust.on_behalf_of.as_deref().filter(|other| *other != authority) {
            files.add(&self.directories, other)?;
        }
        let key = (authority.to_owned(), trust.clone());
        if let Some((_, found)) = self.lock().get(&key).filter(|(known, _)| *known == files) {
            return Ok(found.clone());
        }
        let made = Arc::new(self.make(&files, trust.insecure)?);
        let mut hosts = self.lock();
        if hosts.len() >= MAX_HOSTS {
            hosts.clear();
        }
        hosts.insert(key, (files, made.clone()));
        Ok(made)
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, HashMap<(String, Trust), Cached>> {
        lock(&self.hosts)
    }

    fn make(&self, files: &HostFiles, insecure: bool) -> Result<ClientConfig, ConfigError> {
        let identity = match (files.identity()?, &self.client_certificate) {
            (None, Some((certificate, key))) => Some(isopod_tls::read_identity(certificate, key)?),
            (identity, _) => identity,
        };
        let roots = if insecure { None } else { Some(self.roots(files)?) };
        let mut config = (self.support.configure)(roots, identity)?;
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    }

    /// The system's authorities with those of the host. Reading them takes milliseconds, so it
    /// is done when the first TLS connection is made, and once.
    fn roots(&self, files: &HostFiles) -> Result<Arc<RootCertStore>, ConfigError> {
        let system = self.system.get_or_init(|| self.system_roots()).clone()?;
        if files.authorities.is_empty() {
            return Ok(system);
        }
        let mut roots = (*system).clone();
        for path in &files.authorities {
            isopod_tls::add_authorities(&mut roots, path)?;
        }
        Ok(Arc::new(roots))
    }

    fn system_roots(&self) -> Result<Arc<RootCertStore>, ConfigError> {
        let mut roots = match self.verification.without_system_roots {
            true => RootCertStore::empty(),
            false => (self.support.system_roots)(),
        };
        for path in &self.authority_files {
            isopod_tls::add_authorities(&mut roots, path)?;
        }
        Ok(Arc::new(roots))
    }
}

fn native_roots() -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    roots
}

fn basic_config(
    roots: Option<Arc<RootCertStore>>,
    identity: Option<Identity>,
) -> Result<ClientConfig, TlsError> {
    let unusable = |error: rustls::Error| TlsError::Settings(Box::new(error));
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier: Arc<dyn ServerCertVerifier> = match roots {
        Some(roots) => isopod_tls::trusting(roots, Arc::clone(&provider))?,
        None => Arc::new(isopod_tls::CheckedCertificate::any(Arc::clone(&provider))),
    };
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_safe_default_protocol_versions()
        .map_err(unusable)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);

    // The certificate is not parsed here, so it may be of version 1.
    let Some(Identity { chain, key }) = identity else { return Ok(builder.with_no_client_auth()) };
    let key = provider.key_provider.load_private_key(key).map_err(unusable)?;
    let certified = SingleCertAndKey::from(CertifiedKey::new(chain, key));
    Ok(builder.with_client_cert_resolver(Arc::new(certified)))
}

/// The files in `DIRECTORY/HOST[:PORT]/`.
#[derive(Debug, Default, PartialEq)]
struct HostFiles {
    authorities: Vec<PathBuf>,
    certificate: Option<PathBuf>,
    /// Length and modification time of every file, to notice a replacement.
    stamps: Vec<Option<(u64, SystemTime)>>,
}

impl HostFiles {
    fn add(&mut self, directories: &[PathBuf], authority: &str) -> Result<(), ConfigError> {
        for directory in directories.iter().map(|directory| directory.join(authority)) {
            let entries = match fs::read_dir(&directory) {
                Ok(entries) => entries,
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(error) => return Err(unusable(&directory, io_words(&error))),
            };
            let mut paths: Vec<PathBuf> =
                entries.flatten().map(|entry| entry.path()).take(MAX_FILES).collect();
            paths.sort();
            for path in paths {
                let metadata = fs::metadata(&path).ok();
                self.stamps.push(metadata.and_then(|it| Some((it.len(), it.modified().ok()?))));
                match path.extension().and_then(|extension| extension.to_str()) {
                    Some("crt") => self.authorities.push(path),
                    Some("cert") if self.certificate.is_none() => self.certificate = Some(path),
                    _ => {}
                }
            }
        }
        Ok(())
    }

    fn identity(&self) -> Result<Option<Identity>, ConfigError> {
        let Some(path) = &self.certificate else { return Ok(None) };
        Ok(Some(isopod_tls::read_identity(path, &path.with_extension("key"))?))
    }
}

impl From<TlsError> for ConfigError {
    fn from(error: TlsError) -> Self {
        match error {
            TlsError::Read { path, source } => unusable(&path, io_words(&source)),
            TlsError::Content { path, reason } => unusable(&path, reason),
            other => {
                Self { what: other.to_string(), reason: isopod_base::chain(&other).to_string() }
            }
        }
    }
}

fn unusable(path: &Path, reason: String) -> ConfigError {
    ConfigError { what: path.display().to_string(), reason }
}

/// Maps a failed handshake to the words that people know from docker.
pub(crate) fn handshake_error(error: io::Error) -> RequestError {
    let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) else {
        return RequestError::Io(error);
    };
    match tls {
        rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            RequestError::PlainHttp
        }
        rustls::Error::InvalidCertificate(certificate) => {
            let reason = match certificate {
                CertificateError::UnknownIssuer => {
                    "x509: certificate signed by unknown authority".to_owned()
                }
                CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. } => {
                    "x509: certificate has expired or is not yet valid".to_owned()
                }
                other => format!("x509: {other}"),
            };
            RequestError::Tls(format!("failed to verify certificate: {reason}"))
        }
        other => RequestError::Tls(other.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;
    use crate::dial::dial;
    use crate::url::Url;

    /// An authority, and a key with a certificate of it, for 127.0.0.1 and as a client.
    fn make_certificates(directory: &Path) {
        let script = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes \
             -keyout ca.key -out ca.crt -subj /CN=authority -days 2 \
             -addext keyUsage=critical,keyCertSign \
             && openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes \
             -keyout host.key -out host.csr -subj /CN=host \
             && printf 'subjectAltName=IP:127.0.0.1' > extensions \
             && openssl x509 -req -in host.csr -CA ca.crt -CAkey ca.key -CAcreateserial \
             -out host.cert -days 2 -extfile extensions";
        let output = Command::new("sh").arg("-c").arg(script).current_dir(directory).output();
        let output = output.expect("sh runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    /// Serves one handshake after the other. Clients must have a certificate of the authority.
    async fn serve(directory: &Path) -> Url {
        let mut roots = RootCertStore::empty();
        isopod_tls::add_authorities(&mut roots, &directory.join("ca.crt")).unwrap();
        let certificate = directory.join("host.cert");
        let own = isopod_tls::read_identity(&certificate, &directory.join("host.key")).unwrap();
        let config = isopod_tls::server(own, Some(roots.into())).unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Url::parse(&format!("https://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(mut stream) = acceptor.accept(stream).await {
                    let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, b"hello").await;
                    let _ = tokio::io::AsyncWriteExt::shutdown(&mut stream).await;
                }
            }
        });
        url
    }

    async fn greet(url: &Url, tls: &TlsSettings, insecure: bool) -> Result<String, String> {
        let on_behalf_of = Some("registry.test".to_owned());
        let trust = Trust { insecure, on_behalf_of, ..Trust::default() };
        let (mut stream, _) =
            dial(url, None, tls, &trust).await.map_err(|error| error.to_string())?;
        let mut text = String::new();
        tokio::io::AsyncReadExt::read_to_string(&mut stream, &mut text)
            .await
            .map_err(|error| error.to_string())?;
        Ok(text)
    }

    #[tokio::test]
    async fn trust_and_identity_come_from_the_hosts_directory() {
        check_trust_and_identity(TlsSupport::FULL).await;
        check_trust_and_identity(TlsSupport::BASIC).await;
    }

    async fn check_trust_and_identity(support: TlsSupport) {
        let directory = tempfile::tempdir().unwrap();
        if Command::new("openssl").arg("version").output().is_err() {
            isopod_testkit::skip("trust_and_identity", "openssl is not installed");
            return;
        }
        make_certificates(directory.path());
        let url = serve(directory.path()).await;
        let host = directory.path().join("certs.d").join(url.authority());
        fs::create_dir_all(&host).unwrap();
        // One value throughout: files are added and removed while it is in use.
        let certificate_directories = vec![directory.path().join("certs.d")];
        let options = Options { certificate_directories, ..Options::default() };
        let config = TlsSettings::new(&options, support);
        let untrusted = greet(&url, &config, false).await.unwrap_err();
        assert_eq!(
            untrusted,
            "tls: failed to verify certificate: x509: certificate signed by unknown authority"
        );

        let copy = |from: &str, to: &str| {
            fs::copy(directory.path().join(from), host.join(to)).unwrap();
        };
        copy("ca.crt", "ca.crt");
        let unknown = greet(&url, &config, false).await.unwrap_err();
        assert!(unknown.contains("CertificateRequired"), "{unknown}");

        copy("host.cert", "client.cert");
        let no_key = greet(&url, &config, false).await.unwrap_err();
        assert!(no_key.contains("client.key: no such file"), "{no_key}");

        copy("host.key", "client.key");
        assert_eq!(greet(&url, &config, false).await.unwrap(), "hello");
        fs::remove_file(host.join("ca.crt")).unwrap();
        assert_eq!(greet(&url, &config, true).await.unwrap(), "hello", "insecure trusts any");
        assert!(greet(&url, &config, false).await.is_err(), "the CA is gone");
        let registry = host.with_file_name("registry.test");
        fs::create_dir(&registry).unwrap();
        fs::copy(directory.path().join("ca.crt"), registry.join("ca.crt")).unwrap();
        assert_eq!(greet(&url, &config, false).await.unwrap(), "hello", "the registry's CA");

        fs::write(host.join("bad.crt"), "nonsense").unwrap();
        let garbage = greet(&url, &config, false).await.unwrap_err();
        assert!(garbage.contains("bad.crt: expected PEM certificates"), "{garbage}");
    }

    #[tokio::test]
    async fn a_plain_server_is_told_apart() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = Url::parse(&format!("https://{}", listener.local_addr().unwrap())).unwrap();
        tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let answer = b"HTTP/1.0 400 Bad Request\r\n\r\n";
            let _ = tokio::io::AsyncWriteExt::write_all(&mut stream, answer).await;
        });
        let config = TlsSettings::new(&Options::default(), TlsSupport::FULL);
        let error = greet(&url, &config, true).await.unwrap_err();
        assert_eq!(error, "http: server gave HTTP response to HTTPS client");
    }
}
