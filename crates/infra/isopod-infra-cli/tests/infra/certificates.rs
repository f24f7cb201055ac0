//! The CAs, server names and client certificates of backends and key providers.

use crate::fixture::{Output, Project, enter_private_network};
use crate::tls::Authority;

const DATA_KEY: &str = r#"{"data": {"ciphertext": "vault:v1:x",
    "plaintext": "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="}}"#;
const UNTRUSTED: &str = "unknown authority";

/// A project behind a proxy, which answers for every host with a certificate for `server.test`.
struct Site {
    project: Project,
    proxy: String,
}

impl Site {
    /// `own/ca.pem` has issued the certificate, and `other/ca.pem` has not.
    fn new(configuration: &str) -> Self {
        let project = Project::with(configuration);
        let authority = Authority::new();
        project.write("own/ca.pem", authority.pem());
        project.write("other/ca.pem", Authority::named("other CA").pem());

        let proxy = authority.serve_as_proxy(&["server.test"], |request| {
            if request.target.contains("/transit/") {
                (200, DATA_KEY.into())
            } else {
                (404, Vec::new())
            }
        });
        Self { project, proxy }
    }

    /// Runs a command on a system that trusts the server, unless the variables say otherwise.
    fn run(&self, arguments: &str, variables: &str) -> Output {
        let mut command = self.project.command(arguments);
        command.env("HTTPS_PROXY", &self.proxy).env("SSL_CERT_FILE", "own/ca.pem");
        command.env_remove("SSL_CERT_DIR").env("TF_CLI_ARGS", "-no-color");
        command.envs(variables.split_whitespace().filter_map(|word| word.split_once('=')));
        Project::output(command)
    }

    #[track_caller]
    fn check(&self, arguments: &str, variables: &str, error: Option<&str>) {
        let output = self.run(arguments, variables);
        let message = output.stderr.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.code, i32::from(error.is_some()), "{variables}: {message}");
        assert!(message.contains(error.unwrap_or_default()), "{variables}: {message}");
    }
}

#[test]
fn each_tls_variable_of_openbao_counts() {
    let Some(_network) = enter_private_network("openbao") else { return };
    let site = Site::new(
        r#"terraform {
          encryption {
            key_provider "openbao" "a" { key_name = "main" }
            method "aes_gcm" "m" { keys = key_provider.openbao.a }
            plan { method = method.aes_gcm.m }
          }
        }"#,
    );
    let unpaired = "BAO_CLIENT_CERT and BAO_CLIENT_KEY must be set together";
    for (variables, error) in [
        ("", None),
        ("BAO_CACERT=other/ca.pem", Some(UNTRUSTED)),
        ("VAULT_CAPATH=other", Some(UNTRUSTED)),
        ("BAO_CAPATH=own SSL_CERT_FILE=other/ca.pem", None),
        ("BAO_CACERT=own/ca.pem BAO_CAPATH=other", None),
        ("BAO_ADDR=https://alias.test", Some("not valid for name")),
        ("BAO_ADDR=https://alias.test BAO_TLS_SERVER_NAME=server.test", None),
        ("BAO_TLS_SERVER_NAME=alias.test", Some("not valid for name")),
        ("BAO_CLIENT_CERT=own/ca.pem", Some(unpaired)),
        ("BAO_CLIENT_KEY=own/ca.pem", Some(unpaired)),
        ("BAO_SKIP_VERIFY=yes", Some("must be true or false")),
        ("BAO_SRV_LOOKUP=true", Some("does not support BAO_SRV_LOOKUP")),
    ] {
        let variables = format!("BAO_ADDR=https://server.test BAO_MAX_RETRIES=0 {variables}");
        site.check("plan -out=plan", &variables, error);
    }
}

#[test]
fn consul_takes_a_directory_of_cas_and_a_server_name() {
    let Some(_network) = enter_private_network("consul") else { return };
    let site = Site::new("terraform {\nbackend \"consul\" { path = \"state\" }\n}");
    let variables = "CONSUL_HTTP_ADDR=https://alias.test CONSUL_TLS_SERVER_NAME=server.test:8501 \
                     CONSUL_CAPATH=own SSL_CERT_FILE=other/ca.pem";
    site.check("init", variables, None);
    site.check("show", variables, None);
    site.check(
        "show",
        &format!("{variables} CONSUL_CAPATH=.terraform"),
        Some("no PEM certificate"),
    );
}

#[test]
fn the_ca_of_a_backend_replaces_those_of_the_system() {
    let Some(_network) = enter_private_network("http") else { return };
    let site = Site::new("");
    let pem = |name| format!("client_ca_certificate_pem = {:?}", site.project.read(name));
    for (argument, error) in [
        (pem("own/ca.pem"), None),
        (pem("other/ca.pem"), Some(UNTRUSTED)),
        ("client_private_key_pem = \"x\"".into(), Some("must be set together")),
    ] {
        let arguments = format!("address = \"https://server.test\"\nretry_max = 0\n{argument}");
        site.project
            .write("main.tf", format!("terraform {{\nbackend \"http\" {{\n{arguments}\n}}\n}}"));
        let init = site.run("init -reconfigure", "");
        site.check(if init.code == 0 { "show" } else { "init -reconfigure" }, "", error);
    }
}
