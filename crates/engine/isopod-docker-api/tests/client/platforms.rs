//! Builds for several platforms, and bake targets that are built on each other.

use crate::daemon::{Daemon, Outcome, outcome};
use isopod_testkit::NetworkSandbox;
use serde_json::Value;
use std::fs;
use std::process::Stdio;

const PLATFORMS: &str = "linux/arm/v7,linux/amd64,linux/arm64";

/// Runs only native steps, and gives each platform the file `/arch`.
const CROSS: &str = "FROM --platform=$BUILDPLATFORM bb
ARG TARGETARCH
RUN echo $TARGETARCH > /arch
";

/// Runs a client in the scratch directory, after writing `files` there.
fn client(daemon: &Daemon, program: &str, files: &[(&str, &str)], line: &str) -> Outcome {
    for (name, text) in files {
        fs::write(daemon.scratch().join(name), text).expect("writable");
    }
    let mut command = daemon.command_of(program, &Vec::from_iter(line.split(' ')));
    outcome(command.current_dir(daemon.scratch()).output().expect("the client runs"))
}

fn isopod() -> String {
    isopod_testkit::isopod().to_str().expect("text").to_owned()
}

fn cat(daemon: &Daemon, options: &str, file: &str) -> String {
    let line = format!("run --rm --network none {options} cat {file}");
    daemon.ok(&Vec::from_iter(line.split(' ')))
}

/// Builds `CROSS` with `build`, which is a client's command up to its options.
fn check_platforms(daemon: &Daemon, program: &str, build: &str) {
    for output in ["-t multi", "-o type=local,dest=files"] {
        let line = format!("{build} --network none --platform {PLATFORMS} {output} .");
        let built = client(daemon, program, &[("Dockerfile", CROSS)], &line);
        assert_eq!(built.code, 0, "{}", built.stderr);
    }
    let native = daemon.ok(&["version", "-f", "{{.Server.Arch}}"]);
    assert_eq!(cat(daemon, "multi", "/arch"), native);
    daemon.ok(&["builder", "prune", "-f"]);
    for (platform, arch) in PLATFORMS.split(',').zip(["arm", "amd64", "arm64"]) {
        assert_eq!(cat(daemon, &format!("--platform {platform} multi"), "/arch"), arch);
        let file = daemon.scratch().join(format!("files/{}/arch", platform.replace('/', "_")));
        assert_eq!(fs::read_to_string(file).expect("exported").trim(), arch);
    }
    assert_eq!(daemon.ok(&["images", "-qf", "dangling=true"]), "");
}

#[test]
fn several_platforms_make_one_index() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    check_platforms(&daemon, &isopod(), "build");
}

#[test]
fn a_platform_that_fails_publishes_nothing() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    let text = format!("{CROSS}RUN test $TARGETARCH != arm64\n");
    let line = format!("build --network none --platform {PLATFORMS} -t multi .");
    let built = client(&daemon, &isopod(), &[("Dockerfile", &text)], &line);
    assert!(built.code != 0 && built.stderr.contains("[linux/arm64 stage-0"), "{}", built.stderr);
    assert_eq!(daemon.ok(&["images", "-a", "--format", "{{.Repository}}"]), "bb");
}

#[test]
fn an_index_is_pushed_whole_and_compressed() {
    if !isopod_testkit::is_root() {
        return crate::daemon::skip("needs root");
    }
    let network = NetworkSandbox::new().expect("a network namespace");
    let Some(daemon) = Daemon::start_in(&network).filter(|daemon| !daemon.is_peer()) else {
        return;
    };
    let mut registry = network.command(isopod());
    registry.args(["registry", "--listen", "127.0.0.1:5000", "--data-root"]).stderr(Stdio::null());
    let mut registry = registry.arg(daemon.path("registry")).spawn().expect("the registry starts");
    let get = |path: &str| {
        let mut curl = network.command("curl");
        curl.args(["-s", "--noproxy", "*", "--retry", "20", "--retry-connrefused"]);
        let output =
            curl.arg(format!("http://127.0.0.1:5000/v2/{path}")).output().expect("curl runs");
        serde_json::from_slice::<Value>(&output.stdout).unwrap_or_default()
    };
    get("");
    let line = format!("build -q --platform {PLATFORMS} -t 127.0.0.1:5000/app --push .");
    let built = client(&daemon, &isopod(), &[("Dockerfile", CROSS)], &line);
    let index = get("app/manifests/latest");
    let fetch =
        |entry: &Value| get(&format!("app/manifests/{}", entry["digest"].as_str().unwrap_or("")));
    let manifests: Vec<_> =
        index["manifests"].as_array().into_iter().flatten().map(fetch).collect();
    registry.kill().expect("our child");
    registry.wait().expect("our child");
    assert_eq!((built.code, manifests.len()), (0, 3), "{}", built.stderr);
    assert!(index["annotations"].is_null(), "{index}");
    for layer in
        manifests.iter().flat_map(|manifest| manifest["layers"].as_array().expect("layers"))
    {
        assert!(layer["mediaType"].as_str().is_some_and(|kind| kind.ends_with("gzip")), "{layer}");
    }
    assert_eq!(
        cat(&daemon, &format!("--platform linux/arm64 {}", built.stdout.trim()), "/arch"),
        "arm64"
    );
}

#[test]
fn named_contexts_replace_bases() {
    let Some(daemon) = Daemon::start().filter(|daemon| !daemon.is_peer()) else { return };
    fs::create_dir(daemon.scratch().join("tree")).expect("writable");
    let text = "FROM tree AS files\nFROM docker.io/library/tools:latest\nCOPY --from=files /f /\n";
    let line = "build -t made --build-context tree=tree --build-context tools=docker-image://bb .";
    let built = client(&daemon, &isopod(), &[("Dockerfile", text), ("tree/f", "kept")], line);
    assert_eq!(built.code, 0, "{}", built.stderr);
    assert_eq!(cat(&daemon, "made", "/f"), "kept");
}

/// These need buildx, installed as `docker-buildx` or named by `ISOPOD_TEST_BUILDX`.
mod peers {
    use super::*;

    const BAKE: &str = r#"{"target": {
        "base": {"dockerfile": "base"},
        "middle": {"dockerfile": "middle", "tags": ["middle"], "contexts": {"org/base": "target:base"}},
        "app": {"dockerfile": "app", "tags": ["app"],
                "contexts": {"middle": "target:middle", "base": "target:base"}}}}"#;

    fn with_buildx() -> Option<Daemon> {
        let daemon = Daemon::start().filter(|daemon| !daemon.is_peer())?;
        if !daemon.add_buildx() {
            crate::daemon::skip("docker-buildx is not installed");
            return None;
        }
        Some(daemon)
    }

    #[test]
    fn buildx_builds_several_platforms() {
        let Some(daemon) = with_buildx() else { return };
        check_platforms(&daemon, "docker", "buildx build");
    }

    #[test]
    fn linked_targets_are_built_once() {
        let Some(daemon) = with_buildx() else { return };
        let files = [
            ("docker-bake.json", BAKE),
            ("base", "FROM bb\nRUN head -c 8 /dev/urandom | od -x > /random\nENV KEPT=yes\n"),
            ("middle", "FROM org/base:latest\nRUN echo $KEPT > /env\n"),
            ("app", "FROM middle\nCOPY --from=base /random /copied\n"),
        ];
        let built =
            client(&daemon, "docker", &files, "buildx bake --no-cache --pull=false app middle");
        assert_eq!(built.code, 0, "{}", built.stderr);
        assert_eq!(cat(&daemon, "app", "/env"), "yes");
        assert_eq!(cat(&daemon, "app", "/copied"), cat(&daemon, "middle", "/random"));

        let failing = [("base", "FROM bb\nRUN exit 7\n")];
        let built = client(&daemon, "docker", &failing, "buildx bake app");
        assert!(built.code != 0 && built.stderr.contains("exit code: 7"), "{}", built.stderr);
    }
}
