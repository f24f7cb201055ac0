//! `init` against registries, mirrors and repositories of the tests' own.

use std::collections::HashMap;
use std::io::{Cursor, Write};
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use crate::fixture::{Project, serve};

const REQUIRES: &str = "terraform {\nrequired_providers {\ndemo = { source = \
                        \"example.test/acme/demo\", version = \"~> 1.0\" }\n}\n}\n";

struct Site {
    url: String,
    files: Arc<Mutex<HashMap<String, Vec<u8>>>>,
}

impl Site {
    fn new() -> Self {
        let files = Arc::new(Mutex::new(HashMap::<String, Vec<u8>>::new()));
        let shared = files.clone();
        Self {
            url: serve(move |_, target, _| {
                shared
                    .lock()
                    .unwrap()
                    .get(target)
                    .map_or((404, Vec::new()), |body| (200, body.clone()))
            }),
            files,
        }
    }

    fn put(&self, path: &str, body: impl Into<Vec<u8>>) {
        self.files.lock().unwrap().insert(path.into(), body.into());
    }

    fn project(&self, configuration: &str) -> Project {
        let project = Project::with(configuration);
        project.write(
            "cli.tfrc",
            format!(
                "host \"example.test\" {{\nservices = {{ \"providers.v1\" = \"{0}/p/\", \
                 \"modules.v1\" = \"{0}/m/\" }}\n}}\n",
                self.url
            ),
        );
        project
    }
}

fn archive(name: &str, contents: &str) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    zip.start_file(name, zip::write::SimpleFileOptions::default()).unwrap();
    zip.write_all(contents.as_bytes()).unwrap();
    zip.finish().unwrap().into_inner()
}

fn sha256(bytes: &[u8]) -> String {
    digest(&SHA256, bytes).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Returns an armored OpenPGP key and its detached signature of `message`.
fn sign(seed: u8, message: &[u8]) -> (String, Vec<u8>) {
    let pair = Ed25519KeyPair::from_seed_unchecked(&[seed; 32]).unwrap();
    let packet = |tag: u8, body: Vec<u8>| [vec![0xc0 | tag, body.len() as u8], body].concat();
    let key = packet(
        6,
        [
            &[4, 0, 0, 0, 0, 22, 9, 0x2b, 6, 1, 4, 1, 0xda, 0x47, 0x0f, 1, 1, 7, 0x40],
            pair.public_key().as_ref(),
        ]
        .concat(),
    );
    let hashed = [4, 0, 22, 8, 0, 0];
    let value =
        pair.sign(digest(&SHA256, &[message, &hashed, &[4, 0xff, 0, 0, 0, 6]].concat()).as_ref());
    let signature = packet(
        2,
        [&hashed[..], &[0, 0, 0, 0, 1, 0], &value.as_ref()[..32], &[1, 0], &value.as_ref()[32..]]
            .concat(),
    );
    (
        format!(
            "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n{}\n-----END PGP PUBLIC KEY BLOCK-----\n",
            BASE64_STANDARD.encode(key)
        ),
        signature,
    )
}

#[test]
fn a_registry_provider_needs_its_signature_and_checksums() {
    let (site, package) =
        (Site::new(), archive("terraform-provider-demo_v1.2.0", "#!/bin/sh\necho no plugin\n"));
    let sums = format!("{}  demo.zip\n", sha256(&package));
    let (key, signature) = sign(1, sums.as_bytes());
    site.put("/p/acme/demo/versions", json!({"versions": [{"version": "1.0.0"}, {"version": "1.2.0"}, {"version": "1.3.0-rc1"}, {"version": "2.0.0"}]}).to_string());
    let download = json!({"filename": "demo.zip", "download_url": "/demo.zip", "shasums_url": "/sums", "shasums_signature_url": "/sums.sig", "signing_keys": {"gpg_public_keys": [{"key_id": "K", "ascii_armor": key}]}});
    site.put(
        &format!(
            "/p/acme/demo/1.2.0/download/{}",
            isopod_infra_install::platform().replace('_', "/")
        ),
        download.to_string(),
    );
    site.put("/sums", sums.clone());
    let project = site.project(REQUIRES);
    site.put("/sums.sig", sign(2, sums.as_bytes()).1);
    project.fails("init", "signature of the checksums is not valid");
    site.put("/sums.sig", signature);
    site.put("/demo.zip", archive("terraform-provider-demo", "other"));
    project.fails("init", "does not match its signed checksum");
    site.put("/demo.zip", package.clone());
    assert!(
        project.ok("init").contains("Installed example.test/acme/demo v1.2.0 (signed, key ID K)")
    );
    assert!(project.read(".terraform.lock.hcl").contains(&format!("zh:{}", sha256(&package))));
    assert!(project.ok("init").contains("Using previously-installed"));
    project.fails("plan", "does not speak plugin protocol");
    project.write(
        &format!(
            ".terraform/providers/example.test/acme/demo/1.2.0/{}/extra",
            isopod_infra_install::platform()
        ),
        "x",
    );
    project.fails("plan", "does not match any of the checksums");
}

#[test]
fn a_network_mirror_fills_the_plugin_cache() {
    let (site, project) = (Site::new(), Project::with(REQUIRES));
    project.write(
        "cli.tfrc",
        format!(
            "plugin_cache_dir = \"$HOME/cache\"\nprovider_installation {{\nnetwork_mirror {{ url \
             = \"{}/\" }}\n}}\n",
            site.url
        ),
    );
    site.put("/example.test/acme/demo/index.json", r#"{"versions": {"1.1.0": {}}}"#);
    site.put(
        "/example.test/acme/demo/1.1.0.json",
        json!({"archives": {isopod_infra_install::platform(): {"url": "demo.zip"}}}).to_string(),
    );
    site.put("/example.test/acme/demo/demo.zip", archive("../terraform-provider-demo", "x"));
    project.fails("init", "leads out of it");
    site.put("/example.test/acme/demo/demo.zip", archive("terraform-provider-demo", "x"));
    project.ok("init");
    std::fs::remove_dir_all(project.path(".terraform")).unwrap();
    assert!(project.ok("init").contains("from the shared cache"));
    project.ok("providers mirror offline");
    for directory in [".terraform", "cache"] {
        std::fs::remove_dir_all(project.path(directory)).unwrap();
    }
    assert!(
        project
            .ok("init -plugin-dir=offline -lockfile=readonly")
            .contains("v1.1.0 (unauthenticated)")
    );
}

#[test]
fn modules_come_from_registries_archives_and_git() {
    let site = Site::new();
    site.put("/m/acme/net/any/versions", r#"{"modules": [{"versions": [{"version": "1.0.0"}, {"version": "1.1.0"}, {"version": "2.0.0"}]}]}"#);
    site.put("/m/acme/net/any/1.1.0/download", r#"{"location": "/net.zip"}"#);
    site.put("/net.zip", archive("sub/main.tf", "output \"o\" { value = \"zip\" }"));
    let project = site.project("");
    project.write("repository/main.tf", "output \"o\" { value = \"git\" }");
    let script = "git init -q && git add . && git -c user.name=t -c user.email=t@example.test \
                  commit -qm first && git tag v1 && git rm -q main.tf && git -c user.name=t -c \
                  user.email=t@example.test commit -qm second";
    assert!(
        std::process::Command::new("sh")
            .args(["-c", script])
            .current_dir(project.path("repository"))
            .status()
            .unwrap()
            .success()
    );
    project.write(
        "main.tf",
        format!(
            r#"
        module "a" {{
          source  = "example.test/acme/net/any//sub"
          version = "< 2"
        }}
        module "b" {{ source = "{}/net.zip//sub" }}
        module "c" {{ source = "git::file://{}?ref=v1" }}
        output "all" {{ value = join(" ", [module.a.o, module.b.o, module.c.o]) }}
    "#,
            site.url,
            project.path("repository").display()
        ),
    );
    project.fails("plan", "Module not installed");
    project.ok("init");
    project.ok("apply -auto-approve");
    assert_eq!(project.ok("output -raw all"), "zip zip git");
}
