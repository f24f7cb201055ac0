//! Certificates as `openssl` makes them, and restrictions, in handshakes with `openssl` and with
//! this project's own client.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;

use isopod_http::listener::{Listener, ServerTls};
use isopod_http::{Client, Options, Request};
use isopod_tls::{ClientAuthorities, Policy, Version};
use rustls::RootCertStore;

/// CAs `ca` (P-521) and `other` (the same name), and their certificates. Those without extensions
/// are of version 1 before OpenSSL 3.2.
const SCRIPT: &str = r#"
ec() { echo "-newkey ec -pkeyopt ec_paramgen_curve:$1 -nodes"; }
for ca in ca other; do openssl req -x509 $(ec P-521) -subj /CN=ca -keyout $ca.key -out $ca.crt; done
echo subjectAltName=IP:127.0.0.1,DNS:node.test >extensions
issue() { name=$1 ca=$2 curve=$3; shift 3
    openssl req -new $(ec $curve) -subj /CN=$name -keyout $name.key |
        openssl x509 -req -CA $ca.crt -CAkey $ca.key -CAcreateserial -out $name.crt "$@"; }
issue server ca P-521 -extfile extensions -sha512
issue member ca P-256 -extfile extensions
issue plain ca P-256
issue expired ca P-256 -days -1
issue foreign other P-256
issue revoked ca P-256
printf '[ca]\ndefault_ca=own\n[own]\ndatabase=index\ndefault_md=sha256\ncrlnumber=number\n' >ca.conf
: >index; echo 01 >number
authority="openssl ca -config ca.conf -cert ca.crt -keyfile ca.key"
$authority -revoke revoked.crt; $authority -gencrl -crldays 2 -out revoked.crl
"#;

struct Files(tempfile::TempDir);

impl Files {
    fn make(test: &str) -> Option<Self> {
        if isopod_testkit::peer("openssl").is_none() {
            isopod_testkit::skip(test, "openssl is not installed");
            return None;
        }
        let directory = tempfile::tempdir().unwrap();
        let made =
            Command::new("sh").args(["-ec", SCRIPT]).current_dir(&directory).output().unwrap();
        assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
        Some(Self(directory))
    }

    fn path(&self, name: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(name)
    }

    fn pair(&self, name: &str) -> (PathBuf, PathBuf) {
        (self.path(format!("{name}.crt")), self.path(format!("{name}.key")))
    }

    /// Serves with the P-521 certificate, to clients of `ca`.
    fn serve(&self, policy: &Policy) -> String {
        let mut roots = RootCertStore::empty();
        isopod_tls::add_authorities(&mut roots, &self.path("ca.crt")).unwrap();
        let revoked = isopod_tls::read_revocations(&self.path("revoked.crl")).unwrap();
        let (certificate, key) = self.pair("server");
        let identity = isopod_tls::read_identity(&certificate, &key).unwrap();
        let clients = Some(ClientAuthorities { roots, revoked });
        let config = Arc::new(isopod_tls::server_with(identity, clients, policy).unwrap());
        let tls = Some(ServerTls::fixed(config));
        let listener = Listener::bind(([127, 0, 0, 1], 0).into(), tls).unwrap();
        let address = listener.address().to_string();
        tokio::spawn(crate::server::serve(listener));
        address
    }

    async fn gets_in(&self, address: &str, trusted: &str, client: &str) -> bool {
        let options = Options {
            authority_files: vec![self.pair(trusted).0],
            client_certificate: Some(self.pair(client)),
            ..Options::default()
        };
        let request = Request::get(&format!("https://{address}/")).unwrap();
        Client::new(&options).unwrap().send(&request).await.is_ok()
    }

    fn openssl_gets_in(&self, address: &str, flags: &str) -> bool {
        let script = format!(
            "echo | openssl s_client -quiet -verify_return_error -CAfile ca.crt -connect {address} \
             -cert plain.crt -key plain.key {flags}"
        );
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]).current_dir(&self.0).stderr(Stdio::null());
        shell.output().unwrap().stdout.starts_with(b"HTTP/1.1 204")
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_that_go_accepts_are_accepted_and_no_others() {
    let Some(files) = Files::make("certificates_that_go_accepts") else { return };
    for max_version in [Some(Version::Tls12), None] {
        let address = files.serve(&Policy { max_version, ..Policy::default() });
        for (trusted, client, expected) in [
            ("ca", "member", true),
            ("ca", "server", true),
            ("ca", "plain", true),
            ("server", "member", true),
            ("member", "member", false),
            ("other", "member", false),
            ("ca", "expired", false),
            ("ca", "foreign", false),
            ("ca", "revoked", false),
        ] {
            let got_in = files.gets_in(&address, trusted, client).await;
            assert_eq!(got_in, expected, "{client}, trusting {trusted}, up to {max_version:?}");
        }
        assert!(files.openssl_gets_in(&address, "-groups secp521r1:P-256"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_restricts_names_versions_and_cipher_suites() {
    let Some(files) = Files::make("a_policy_restricts") else { return };
    let names = |name: &str| vec!["unused".to_owned(), name.to_owned()];
    for policy in [
        Policy { allowed_common_names: names("member"), ..Policy::default() },
        Policy { allowed_hostnames: names("node.test"), ..Policy::default() },
    ] {
        let address = files.serve(&policy);
        assert!(files.gets_in(&address, "ca", "member").await, "{policy:?}");
        assert!(!files.gets_in(&address, "ca", "plain").await, "{policy:?}");
    }
    let address = files.serve(&Policy { min_version: Some(Version::Tls13), ..Policy::default() });
    assert!(files.openssl_gets_in(&address, "-tls1_3"));
    assert!(!files.openssl_gets_in(&address, "-tls1_2"));
    let cipher_suites = vec!["TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305".to_owned()];
    let address = files.serve(&Policy { cipher_suites, ..Policy::default() });
    assert!(files.openssl_gets_in(&address, "-tls1_2 -cipher ECDHE-ECDSA-CHACHA20-POLY1305"));
    assert!(!files.openssl_gets_in(&address, "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256"));
}
