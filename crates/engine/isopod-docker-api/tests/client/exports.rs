//! A build's exports besides its files: compression, annotations, attestations, caches and checks.

mod sbom;

use crate::daemon::{Daemon, Outcome, outcome};
use isopod_testkit::NetworkSandbox;
use serde_json::Value;
use std::fs;
use std::process::{Child, Stdio};

/// Two stages, whose result differs whenever the first one runs.
const STAGES: &str = "FROM bb AS first
ARG WORD
RUN head -c 8 /dev/urandom | od -x > /random
FROM bb
COPY --from=first /random /
";

/// An engine and a registry in a network of their own.
pub(crate) struct Fixture {
    pub(crate) daemon: Daemon,
    pub(crate) registry: Child,
    pub(crate) network: NetworkSandbox,
}

impl Fixture {
    pub(crate) fn start() -> Option<Self> {
        if !isopod_testkit::is_root() {
            crate::daemon::skip("needs root");
            return None;
        }
        let network = NetworkSandbox::new().expect("a network namespace");
        let daemon = Daemon::start_in(&network).filter(|daemon| !daemon.is_peer())?;
        let mut command = network.command(isopod_testkit::isopod());
        command.args(["registry", "--listen", "127.0.0.1:5000", "--data-root"]);
        command.arg(daemon.path("registry")).stderr(Stdio::null());
        let fixture = Self { registry: command.spawn().expect("it starts"), daemon, network };
        fixture.get("");
        fixture.write("Dockerfile", STAGES);
        Some(fixture)
    }

    pub(crate) fn write(&self, name: &str, text: &str) {
        fs::write(self.daemon.scratch().join(name), text).expect("writable");
    }

    /// Runs a shell command in the scratch directory. `$ISOPOD` is the binary under test.
    pub(crate) fn run(&self, line: &str) -> Outcome {
        self.run_on(&self.daemon, line)
    }

    /// Likewise, as a client of another engine.
    fn run_on(&self, daemon: &Daemon, line: &str) -> Outcome {
        let mut command = daemon.command_of("sh", &["-ec", line]);
        command.env("ISOPOD", isopod_testkit::isopod()).current_dir(self.daemon.scratch());
        outcome(command.output().expect("the shell runs"))
    }

    #[track_caller]
    fn ok(&self, line: &str) -> Outcome {
        self.ok_on(&self.daemon, line)
    }

    #[track_caller]
    fn ok_on(&self, daemon: &Daemon, line: &str) -> Outcome {
        let outcome = self.run_on(daemon, line);
        assert_eq!(outcome.code, 0, "{line}: {}", outcome.stderr);
        outcome
    }

    /// Fetches a document of the repository `app`.
    fn get(&self, path: &str) -> Value {
        let mut curl = self.network.command("curl");
        curl.args(["-s", "--noproxy", "*", "--retry", "60", "--retry-delay", "1"]);
        curl.args(["--retry-connrefused", &format!("http://127.0.0.1:5000/v2/app/{path}")]);
        serde_json::from_slice(&curl.output().expect("curl runs").stdout).unwrap_or_default()
    }

    fn follow(&self, kind: &str, descriptor: &Value) -> Value {
        self.get(&format!("{kind}/{}", descriptor["digest"].as_str().expect("a descriptor")))
    }

    fn random_of(&self, image: &str) -> String {
        self.daemon.ok(&["run", "--rm", "--network", "none", image, "cat", "/random"])
    }

    fn images(&self) -> String {
        self.ok("docker images -a --format '{{.Repository}}' | sort | xargs").stdout.trim().into()
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = self.registry.kill();
        let _ = self.registry.wait();
    }
}

/// `build` is a client's command up to its options.
fn check_packaging(fixture: &Fixture, build: &str) {
    let push = format!("{build} --network none -t 127.0.0.1:5000/app --push");
    fixture.ok(&format!("{push} -o type=image,compression=zstd --annotation a.b=c ."));
    let manifest = fixture.get("manifests/latest");
    assert_eq!(manifest["annotations"]["a.b"], "c", "{manifest}");
    assert_eq!(manifest["layers"][1]["mediaType"], "application/vnd.oci.image.layer.v1.tar+zstd");

    fixture.ok(&format!("{push} -o type=image,oci-mediatypes=false ."));
    let layer = &fixture.get("manifests/latest")["layers"][1];
    assert_eq!(layer["mediaType"], "application/vnd.docker.image.rootfs.diff.tar.gzip");

    for (mode, recorded) in [("max", Value::from("hi")), ("min", Value::Null)] {
        let options = "--annotation index,manifest-descriptor:a=b --build-arg WORD=hi";
        fixture.ok(&format!("{push} --provenance=mode={mode} {options} ."));
        let index = fixture.get("manifests/latest");
        let image = &index["manifests"][0];
        let attestation = &index["manifests"][1];
        assert_eq!(index["annotations"], serde_json::json!({ "a": "b" }));
        assert_eq!(image["annotations"]["a"], "b");
        assert_eq!(attestation["annotations"]["vnd.docker.reference.digest"], image["digest"]);

        let layer = &fixture.follow("manifests", attestation)["layers"][0];
        let statement = fixture.follow("blobs", layer);
        let subject = statement["subject"][0]["digest"]["sha256"].as_str().expect("a digest");
        assert_eq!(image["digest"], format!("sha256:{subject}"));
        let predicate = &statement["predicate"];
        assert!(predicate["materials"][0]["uri"].to_string().contains("pkg:docker/bb@latest"));
        assert_eq!(predicate["invocation"]["parameters"]["args"]["build-arg:WORD"], recorded);
    }

    let built = fixture.random_of("127.0.0.1:5000/app");
    fixture.ok("docker rmi 127.0.0.1:5000/app; docker image prune -f; docker builder prune -f");
    assert_eq!(fixture.random_of("127.0.0.1:5000/app"), built, "as pulled");
}

fn check_caches(fixture: &Fixture, build: &str) {
    let registry = "type=registry,ref=127.0.0.1:5000/app:cache";
    let build = format!("{build} --network none -t made");
    for (to, from) in [(registry, registry), ("type=local,dest=cache", "type=local,src=cache")] {
        fixture.ok(&format!("{build} --cache-to {to},mode=max ."));
        let exported = fixture.random_of("made");
        fixture.ok("docker rmi made; docker builder prune -f");
        assert_eq!(fixture.images(), "bb");

        fixture.ok(&format!("{build} --cache-from {from} ."));
        assert_eq!(fixture.random_of("made"), exported, "{from}: no step ran");
        assert_eq!(fixture.images(), "bb made");
    }
}

fn check_lint(fixture: &Fixture, build: &str) {
    let text = "FROM scratch as unused\nENV DB_PASSWORD=a\nFROM scratch\nMAINTAINER me\n";
    fixture.write("Dockerfile", text);
    let checked = fixture.run(&format!("{build} --check ."));
    let said = checked.stdout + &checked.stderr;
    assert!(checked.code == 1 && said.contains("SecretsUsedInArgOrEnv"), "{said}");
    assert_eq!(fixture.images(), "bb");
    let built = fixture.ok(&format!("{build} ."));
    assert!(built.stderr.contains("MaintainerDeprecated"), "{}", built.stderr);

    fixture.write("Dockerfile", &format!("# check=error=true\n{text}"));
    let failed = fixture.run(&format!("{build} ."));
    let violation = "lint violation found for rules: FromAsCasing, MaintainerDeprecated";
    assert!(failed.code == 1 && failed.stderr.contains(violation), "{}", failed.stderr);
    let skipped = "--build-arg BUILDKIT_DOCKERFILE_CHECK=skip=all";
    assert!(fixture.ok(&format!("{build} --check {skipped} .")).stdout.contains("no warnings"));
}

fn check_git_context(fixture: &Fixture, build: &str) {
    fixture.write("Dockerfile", "FROM bb\nCOPY --from=source random /\n");
    fixture.ok("git init -q -b main repository; cd repository; mkdir sub; echo kept >sub/random
        git add .; git -c user.name=a -c user.email=a@example.test commit -qm first");
    let mut server = fixture.network.command("git");
    server.args(["daemon", "--listen=127.0.0.1", "--export-all", "--base-path=."]);
    let mut server = server.current_dir(fixture.daemon.scratch()).spawn().expect("git starts");
    let mut probe = fixture.network.command("timeout");
    probe.args([
        "120",
        "sh",
        "-c",
        "until git ls-remote git://127.0.0.1/repository; do sleep 0.1; done",
    ]);
    probe.output().expect("git runs");

    let contexts = "--build-context source=git://127.0.0.1/repository#main:sub \
        --build-context unused=git://127.0.0.1/absent";
    let built = fixture.run(&format!("{build} -t made {contexts} ."));
    // `git` runs the server as its child, and passes SIGTERM on to it.
    let pid = rustix::process::Pid::from_child(&server);
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).expect("our child");
    server.wait().expect("our child");
    assert_eq!(built.code, 0, "{}", built.stderr);
    assert_eq!(fixture.random_of("made"), "kept");
}

#[test]
fn images_are_packaged_as_asked() {
    let Some(fixture) = Fixture::start() else { return };
    check_packaging(&fixture, "$ISOPOD build");
}

#[test]
fn an_exported_cache_replaces_every_step() {
    let Some(fixture) = Fixture::start() else { return };
    check_caches(&fixture, "$ISOPOD build");
}

#[test]
fn a_classic_build_from_a_missing_cache_runs_every_step() {
    let Some(fixture) = Fixture::start() else { return };
    let build = |options: &str| {
        fixture.ok(&format!("DOCKER_BUILDKIT=0 docker build --network none -t made {options} ."));
        fixture.random_of("made")
    };
    let first = build("");
    assert_eq!(build("--cache-from made"), first);
    assert_ne!(build("--cache-from 127.0.0.1:5000/app:absent"), first);
}

#[test]
fn checks_warn_or_fail() {
    let Some(fixture) = Fixture::start() else { return };
    check_lint(&fixture, "$ISOPOD build");
}

#[test]
fn a_named_context_comes_from_git() {
    let Some(fixture) = Fixture::start() else { return };
    check_git_context(&fixture, "$ISOPOD build");
}

#[test]
fn a_cache_of_buildkit_is_reported_and_not_used() {
    let Some(fixture) = Fixture::start() else { return };
    let digest = isopod_base::Digest::sha256(b"{}");
    let manifest = serde_json::json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.manifest.v1+json",
        "config": { "mediaType": "application/vnd.buildkit.cacheconfig.v0", "digest": digest, "size": 2 },
        "layers": [],
    });
    for (method, path, body) in [
        ("POST", format!("blobs/uploads/?digest={digest}"), "{}".to_owned()),
        ("PUT", "manifests/theirs".to_owned(), manifest.to_string()),
    ] {
        let mut curl = fixture.network.command("curl");
        curl.args(["-sf", "--noproxy", "*", "-X", method, "--data-binary", &body]);
        curl.args(["-H", "Content-Type: application/vnd.oci.image.manifest.v1+json"]);
        let status = curl.arg(format!("http://127.0.0.1:5000/v2/app/{path}")).status();
        assert!(status.expect("curl runs").success(), "{path}");
    }

    let built =
        fixture.ok("$ISOPOD build --network none -t made --cache-from 127.0.0.1:5000/app:theirs .");
    assert!(built.stderr.contains("exported by BuildKit"), "{}", built.stderr);
    assert_eq!(fixture.images(), "bb made");
}

/// These need buildx, installed as `docker-buildx` or named by `ISOPOD_TEST_BUILDX`.
mod peers {
    use super::*;

    const BUILD: &str = "docker buildx build";

    fn with_buildx() -> Option<Fixture> {
        let fixture = Fixture::start()?;
        if !fixture.daemon.add_buildx() {
            crate::daemon::skip("docker-buildx is not installed");
            return None;
        }
        Some(fixture)
    }

    /// Gives another engine's clients the fixture's buildx.
    fn share_buildx(fixture: &Fixture, daemon: &Daemon) {
        let plugins = fixture.daemon.path("cli-plugins");
        std::os::unix::fs::symlink(plugins, daemon.path("cli-plugins")).expect("writable");
    }

    #[test]
    fn sboms_are_attached_as_by_dockerd() {
        let Some(fixture) = with_buildx() else { return };
        let Some(dockerd) = Daemon::start_current_dockerd(&fixture.network) else { return };
        share_buildx(&fixture, &dockerd);
        let theirs = sbom::check_attestation(&fixture, &dockerd, BUILD);
        assert_eq!(sbom::check_attestation(&fixture, &fixture.daemon, BUILD), theirs);
    }

    #[test]
    fn caches_share_a_place_with_dockerds() {
        let Some(fixture) = with_buildx() else { return };
        let Some(dockerd) = Daemon::start_current_dockerd(&fixture.network) else { return };
        share_buildx(&fixture, &dockerd);
        // Each engine has the same base image, as after a pull.
        fixture.ok("docker tag bb 127.0.0.1:5000/bb; docker push 127.0.0.1:5000/bb");
        fixture.write("Dockerfile", &STAGES.replace("FROM bb", "FROM 127.0.0.1:5000/bb"));
        // Returns the result's random bytes, and the progress.
        let build = |daemon: &Daemon, options: &str| {
            let line = format!("{BUILD} --network none --progress plain -o out {options} .");
            let built = fixture.ok_on(daemon, &format!("rm -rf out; {line}; cat out/random"));
            fixture.ok_on(daemon, "docker builder prune -af");
            (built.stdout, built.stderr)
        };

        let registry = "type=registry,ref=127.0.0.1:5000/app:cache";
        for (to, from) in [(registry, registry), ("type=local,dest=cache", "type=local,src=cache")]
        {
            let (export, import) =
                (format!("--cache-to {to},mode=max"), format!("--cache-from {from}"));
            let (theirs, _) = build(&dockerd, &export);
            assert_eq!(build(&dockerd, &import).0, theirs, "{from}: dockerd's cache is complete");

            let (ours, progress) = build(&fixture.daemon, &format!("{import} {export}"));
            assert!(progress.contains("exported by BuildKit"), "{progress}");
            assert_ne!(ours, theirs, "{from}: the step ran");

            let fresh = Daemon::start_in(&fixture.network).expect("the first one started");
            share_buildx(&fixture, &fresh);
            let (again, progress) = build(&fresh, &import);
            assert_eq!(again, ours, "{from}: {progress}");
            assert_eq!(progress.matches(" CACHED").count(), 2, "{progress}");
            assert_ne!(build(&dockerd, &import).0, ours, "{from}: dockerd builds without ours");
        }
    }

    #[test]
    fn buildx_packages_images() {
        let Some(fixture) = with_buildx() else { return };
        check_packaging(&fixture, BUILD);
    }

    #[test]
    fn buildx_exports_and_imports_caches() {
        let Some(fixture) = with_buildx() else { return };
        check_caches(&fixture, BUILD);

        fixture.ok(&format!("{BUILD} --network none --cache-to 127.0.0.1:5000/app:min ."));
        let layers = &fixture.get("manifests/min")["layers"];
        assert_eq!(layers.as_array().map(Vec::len), Some(1), "none of the first stage");
    }

    #[test]
    fn buildx_checks() {
        let Some(fixture) = with_buildx() else { return };
        check_lint(&fixture, BUILD);
    }

    #[test]
    fn buildx_takes_contexts_from_git_and_layouts() {
        let Some(fixture) = with_buildx() else { return };
        check_git_context(&fixture, BUILD);

        fixture.write("Dockerfile", "FROM made\nLABEL a=b\n");
        fixture.ok(&format!("{BUILD} -o type=oci,dest=layout,tar=false ."));
        fixture.ok("docker rmi made; docker builder prune -f");
        fixture.write("Dockerfile", "FROM base\nLABEL c=d\n");
        fixture.ok(&format!("{BUILD} -t again --build-context base=oci-layout://layout ."));
        assert_eq!(fixture.random_of("again"), "kept");
        assert_eq!(fixture.images(), "again bb");

        // An untagged copy of the layout's image is the user's, and stays.
        fixture.write("Dockerfile", "FROM bb\nLABEL e=f\n");
        let outputs = "--provenance=false -o type=docker -o type=oci,dest=second,tar=false";
        fixture.ok(&format!("{BUILD} {outputs} --iidfile id . && docker inspect $(cat id)"));
        fixture.write("Dockerfile", "FROM base\nLABEL g=h\n");
        fixture.ok(&format!("{BUILD} -t third --build-context base=oci-layout://second ."));
        fixture.ok("docker inspect $(cat id)");
    }

    #[test]
    fn buildx_hears_of_what_is_not_honoured() {
        let Some(fixture) = with_buildx() else { return };
        fixture.write("Dockerfile", "FROM scratch\nLABEL a=b\n");
        assert!(!fixture.ok(&format!("{BUILD} -t plain .")).stderr.contains("WARN"));
        let warned = fixture.ok(&format!("{BUILD} -o type=image,name-canonical=true ."));
        assert!(warned.stderr.contains("name-canonical"), "{}", warned.stderr);
        let caches = "--cache-to type=inline,a=1 --cache-from type=registry,ref=plain,b=2";
        let warned = fixture.ok(&format!("{BUILD} {caches} .")).stderr;
        assert!(warned.contains("a of an inline") && warned.contains("b of a cache"), "{warned}");

        fixture.write("Dockerfile.rego", "package docker\ndecision := {\"allow\": false}\n");
        fixture.write(
            "rules.json",
            r#"{"rules": [{"action": "DENY", "selector": {"identifier": "*"}}]}"#,
        );
        let archive = "tar -c Dockerfile";
        for command in [
            format!("{BUILD} ."),
            format!("{archive} Dockerfile.rego | {BUILD} -"),
            format!("{archive} | {BUILD} --policy filename=cwd://Dockerfile.rego -"),
            format!(
                "{archive} | EXPERIMENTAL_BUILDKIT_SOURCE_POLICY=rules.json {BUILD} --policy disabled=true -"
            ),
        ] {
            let refused = fixture.run(&command).stderr;
            assert!(refused.contains("policies are not supported"), "{command}: {refused}");
        }
        fixture.ok(&format!("rm Dockerfile.rego; {archive} | {BUILD} -"));
    }
}
