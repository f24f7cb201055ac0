//! `init` against registries, mirrors and repositories of the tests' own.

use std::collections::HashMap;
use std::io::{Cursor, Write};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Arc, Mutex};

use base64::prelude::{BASE64_STANDARD, Engine};
use isopod_infra_model::ProviderSource;
use ring::digest::{SHA256, digest};
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::json;

use crate::fixture::{Project, serve, serve_requests};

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
    let hash = digest(&SHA256, &[message, &hashed, &[4, 0xff, 0, 0, 0, 6]].concat());
    let value = pair.sign(hash.as_ref());
    let (r, s) = value.as_ref().split_at(32);
    let signature =
        packet(2, [&hashed[..], &[0, 0], &hash.as_ref()[..2], &[1, 0], r, &[1, 0], s].concat());
    (
        format!(
            "-----BEGIN PGP PUBLIC KEY BLOCK-----\n\n{}\n-----END PGP PUBLIC KEY BLOCK-----\n",
            BASE64_STANDARD.encode(key)
        ),
        signature,
    )
}

/// GnuPG made these in 2020. The RSA key and its subkey expired a year later.
#[test]
fn an_expired_key_still_counts_and_a_revoked_one_does_not() {
    let read = |name: &str| {
        std::fs::read(format!("{}/tests/data/openpgp/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    };
    for (key, signature, is_valid) in [
        ("expired.asc", "primary.sig", true),
        ("expired.asc", "subkey.sig", true),
        ("expired.asc", "sha1.sig", false),
        ("revoked-subkey.asc", "primary.sig", true),
        ("revoked-subkey.asc", "subkey.sig", false),
        ("revoked.asc", "primary.sig", false),
        ("revoked.asc", "subkey.sig", false),
    ] {
        let check =
            |sums| isopod_infra_install::check_signature(sums, &read(signature), &read(key));
        assert_eq!(check(b"sums\n").is_ok(), is_valid, "{key} {signature}");
        assert!(check(b"other\n").is_err(), "{key} {signature}");
    }
}

#[test]
fn a_registry_provider_needs_its_signature_and_checksums() {
    let site = Site::new();
    let package = archive("terraform-provider-demo_v1.2.0", "#!/bin/sh\necho no plugin\n");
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
    let site = Site::new();
    let project = Project::with(REQUIRES);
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
fn only_a_trusted_mirror_gives_the_checksums_of_other_platforms() {
    let site = Site::new();
    let package = archive("terraform-provider-demo", "x");
    let own = json!({"url": "demo.zip", "hashes": [format!("zh:{}", sha256(&package))]});
    let other = json!({"url": "other.zip", "hashes": ["h1:other"]});
    let archives = json!({"archives": {isopod_infra_install::platform(): own, "plan9_arm": other}});
    site.put("/example.test/acme/demo/index.json", r#"{"versions": {"1.1.0": {}}}"#);
    site.put("/example.test/acme/demo/1.1.0.json", archives.to_string());
    site.put("/example.test/acme/demo/demo.zip", package);

    for is_trusted in [false, true] {
        let project = Project::with(REQUIRES);
        let mirror = format!("url = \"{}/\"\ntrust_all_hashes = {is_trusted}", site.url);
        project.write(
            "cli.tfrc",
            format!("provider_installation {{\nnetwork_mirror {{\n{mirror}\n}}\n}}\n"),
        );
        project.ok("init");
        assert_eq!(project.read(".terraform.lock.hcl").contains("h1:other"), is_trusted);
    }
}

#[test]
fn a_registrys_own_archive_gets_the_token_only_on_request() {
    for (needs_token, expected) in [(true, "Bearer secret"), (false, "")] {
        let storage = serve_requests(move |request| {
            let is_expected =
                request.target == "/blob" && request.header("authorization") == expected;
            if is_expected { (200, archive("sub/main.tf", "")) } else { (401, Vec::new()) }
        });
        let site = Site::new();
        let location =
            json!({"location": format!("{storage}/blob"), "use_registry_credentials": needs_token});
        site.put(
            "/m/acme/net/any/versions",
            r#"{"modules": [{"versions": [{"version": "1.0.0"}]}]}"#,
        );
        site.put("/m/acme/net/any/1.0.0/download", location.to_string());

        let project =
            site.project("module \"m\" { source = \"example.test/acme/net/any//sub\" }\n");
        let credentials = "credentials \"example.test\" { token = \"secret\" }\n";
        project.write("cli.tfrc", project.read("cli.tfrc") + credentials);
        project.ok("init");
        project.ok("validate");
    }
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

#[test]
fn a_failed_checkout_leaves_the_installed_module_alone() {
    let project = Project::with("");
    let script = "git init -q && mkdir docs && touch docs/a && for v in v1 v2; do echo \"output \\\"o\\\" { value = \\\"$v\\\" }\" > main.tf && \
                  git add . && git -c user.name=t -c user.email=t@example.test commit -qm $v && git tag $v; done";
    std::fs::create_dir(project.path("repository")).unwrap();
    let mut git = std::process::Command::new("sh");
    git.args(["-c", script]).current_dir(project.path("repository"));
    assert_eq!(Project::output(git).code, 0);
    let configure = |rest: &str| {
        let source = format!("git::file://{}{rest}", project.path("repository").display());
        project.write(
            "main.tf",
            format!(
                "module \"m\" {{ source = \"{source}\" }}\noutput \"o\" {{ value = module.m.o }}\n"
            ),
        );
    };

    configure("?ref=v1");
    project.ok("init");
    for wrong in ["?ref=typo", "?ref=docs", "//missing?ref=v2"] {
        configure(wrong);
        project.fails("init", "Failed to download module");
        configure("?ref=v1");
        assert!(project.ok("plan").contains("o = \"v1\""), "{wrong}");
    }

    let empty = Project::with("");
    std::fs::remove_file(empty.path("main.tf")).unwrap();
    let from_module =
        format!("init -from-module=git::file://{}?ref=v1", project.path("repository").display());
    empty.ok(&from_module);
    assert!(empty.read("main.tf").contains("v1") && !empty.path(".git").exists());
    empty.fails(&from_module, "non-empty directory");
}

/// Serves a registry that fails each first request, and its archive. Both need their own credentials.
fn guarded_registry() -> String {
    let mut seen = std::collections::HashSet::new();
    serve_requests(move |request| {
        match (request.target.as_str(), request.header("authorization")) {
            (target, _) if seen.insert(target.to_owned()) => {
                (if target.ends_with("versions") { 502 } else { 429 }, Vec::new())
            }
            ("/m/acme/net/any/versions", "Bearer secret") => {
                (200, br#"{"modules": [{"versions": [{"version": "1.0.0"}]}]}"#.into())
            }
            ("/m/acme/net/any/1.0.0/download", "Bearer secret") => {
                (200, br#"{"location": "/net.zip"}"#.into())
            }
            ("/net.zip", "Basic bWU6cHc=") => (200, archive("main.tf", "")),
            _ => (401, Vec::new()),
        }
    })
}

#[test]
fn registries_are_retried_and_get_credentials_from_each_source() {
    let url = guarded_registry();
    let host =
        format!("host \"example.test\" {{ \"services\" {{ modules.v1 = \"{url}/m/\" }} }}\n");
    let json = json!({"host": {"example.test": {"services": {"modules.v1": format!("{url}/m/")}}}, "credentials": {"example.test": {"token": "secret"}}});
    for settings in [
        format!(
            "{host}/* HCL 1 */ credentials \"EXAMPLE.test\" {{ \"token\" = \"secret\", }} // The end."
        ),
        format!("{host}credentials_helper \"test\" {{ args = [\"secret\",] }}\n"),
        json.to_string(),
    ] {
        let project = Project::with("module \"m\" { source = \"example.test/acme/net/any\" }\n");
        project.write("cli.tfrc", settings);
        let helper = ".terraform.d/plugins/terraform-credentials-test";
        project.write(helper, "#!/bin/sh\n[ \"$2 $3\" = 'get example.test' ] && echo \"{\\\"token\\\": \\\"$1\\\"}\"\n");
        std::fs::set_permissions(project.path(helper), PermissionsExt::from_mode(0o755)).unwrap();

        project.fails("init", "401");
        project.write(
            ".netrc",
            "machine other login a password b\nmachine 127.0.0.1\n  login me\n  password pw\n",
        );
        project.ok("init");
    }

    let project = Project::with(REQUIRES);
    project.write("cli.tfrc", "# A comment.\nhost \"a\" { services = [ }");
    project.fails("init", "line 2: expected");
}

#[test]
fn login_stores_a_token_and_logout_removes_it() {
    let project = Project::with("");
    project.write("cli.tfrc", "host \"example.test\" {}\n");
    let mut command = project.command("login example.test");
    project.write("answer", "secret\n");
    command.env("TF_INPUT", "1").stdin(std::fs::File::open(project.path("answer")).unwrap());
    let mut login =
        isopod_testkit::ProcessGuard::spawn(command.stdout(std::process::Stdio::null())).unwrap();
    assert!(isopod_testkit::Limited::seconds(300).wait(&mut login).unwrap().success());

    let stored = || {
        serde_json::from_str::<serde_json::Value>(
            &project.read(".terraform.d/credentials.tfrc.json"),
        )
        .unwrap()
    };
    assert_eq!(stored(), json!({"credentials": {"example.test": {"token": "secret"}}}));
    project.ok("logout example.test");
    assert_eq!(stored(), json!({"credentials": {}}));
}

#[test]
fn providers_are_locked_and_mirrored_for_other_platforms() {
    let site = Site::new();
    let project = site.project(REQUIRES);
    site.put("/p/acme/demo/versions", r#"{"versions": [{"version": "1.0.0"}]}"#);
    let packages = ["plan9_arm", "darwin_arm64"]
        .map(|platform| (platform, archive("terraform-provider-demo", platform)));
    let sums: String = packages
        .iter()
        .map(|(platform, package)| format!("{}  {platform}\n", sha256(package)))
        .collect();
    let (key, signature) = sign(1, sums.as_bytes());
    site.put("/sums", sums);
    site.put("/sums.sig", signature);
    for (platform, package) in packages {
        let download = json!({
            "filename": platform, "download_url": format!("/{platform}"), "shasums_url": "/sums",
            "shasums_signature_url": "/sums.sig", "signing_keys": {"gpg_public_keys": [{"ascii_armor": key}]},
        });
        site.put(
            &format!("/p/acme/demo/1.0.0/download/{}", platform.replace('_', "/")),
            download.to_string(),
        );
        site.put(&format!("/{platform}"), package);
    }

    let platforms = "-platform=plan9_arm -platform=darwin_arm64";
    project.ok(&format!("providers lock {platforms}"));
    let lock = project.read(".terraform.lock.hcl");
    assert_eq!((lock.matches("h1:").count(), lock.matches("zh:").count()), (2, 2));
    project.fails("providers lock -platform=linux_mips", "no package for linux_mips");

    project.ok(&format!("providers mirror {platforms} out"));
    assert!(
        project.read("out/example.test/acme/demo/1.0.0.json").contains("demo_1.0.0_plan9_arm.zip")
    );
    assert!(
        project
            .ok(&format!("providers lock -fs-mirror=out {platforms}"))
            .contains("no need for changes")
    );
}

#[test]
fn the_public_registries_are_kept_apart() {
    let [default, alternate] = [ProviderSource::DEFAULT_HOST, ProviderSource::ALTERNATE_HOST];
    let project = Project::with(&REQUIRES.replace("example.test", alternate));
    project.write("cli.tfrc", "plugin_cache_dir = \"${HOME}/cache\"\nprovider_installation { filesystem_mirror { path = \"mirror\" } }");
    for (host, version) in [(default, "1.0.0"), (alternate, "1.0.0"), (alternate, "1.1.0")] {
        let platform = isopod_infra_install::platform();
        project.write(
            &format!("mirror/{host}/acme/demo/{version}/{platform}/terraform-provider-demo"),
            host,
        );
    }

    // The first release recorded the default host for this address. Its selection is kept.
    project.write(".terraform.lock.hcl", format!("provider \"{default}/acme/demo\" {{\nversion = \"1.0.0\"\nhashes = [\"h1:other\"]\n}}\n"));
    project.ok("init");
    let lock = project.read(".terraform.lock.hcl");
    assert!(
        lock.contains(alternate) && !lock.contains(default) && lock.contains("\"1.0.0\""),
        "{lock}"
    );
}

#[test]
fn a_mirror_and_lock_file_of_the_first_release_still_install() {
    let [default, alternate] = [ProviderSource::DEFAULT_HOST, ProviderSource::ALTERNATE_HOST];
    let project = Project::with(&REQUIRES.replace("example.test", default));
    let platform = isopod_infra_install::platform();
    let package = format!("mirror/{default}/acme/demo/1.0.0/{platform}/terraform-provider-demo");
    project.write(&package, "locked");
    project.ok("init");
    let lock = project.read(".terraform.lock.hcl");

    project.write("main.tf", REQUIRES.replace("example.test", alternate));
    for arguments in ["init", "init -lockfile=readonly"] {
        std::fs::remove_dir_all(project.path(".terraform")).unwrap();
        project.ok(arguments);
        assert_eq!(project.read(".terraform.lock.hcl"), lock);
    }

    project.write(&package, "other");
    project.fails("init", "not found in any");
}
