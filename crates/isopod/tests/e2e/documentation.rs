//! Runs every `sh` block of the README and of the manual, in order, as a reader would.
//!
//! Each document gets an engine and a network of its own, and `isopod`, `isopod-runtime` and `isobox`
//! on its PATH. The pages for newcomers get nothing else. The others find `rootfs.tar` (busybox), and
//! the image `demo` made of it. Blocks marked `console` are not run. A page that starts a cluster,
//! or assumes one, gets a whole simulated host. `shop/guides.sh` runs the tutorial and the guides.

use std::collections::BTreeSet;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_testkit::skip;

const START_SERVER: &str = "isopod server >server.log 2>&1 &
until isopod kubectl get serviceaccount default 2>/dev/null; do sleep 1; done\n";
const IMPORT_DEMO: &str = "isopod import -c 'CMD [\"/bin/sh\"]' rootfs.tar demo\n";

/// The surroundings that a page assumes.
#[derive(Clone, Copy, PartialEq)]
enum Setup {
    /// An engine without images.
    Newcomer,
    /// An engine with the image `demo`.
    Engine,
    /// A simulated host with that image.
    Host,
    /// Such a host, on which a server runs.
    Server,
}

/// Defines a test for each page. `xtask/test-plan.txt` selects by the module, and by the test's name,
/// which must be that of the file.
macro_rules! pages {
    ($($module:ident { $($name:ident: $setup:ident $path:literal,)* })*) => {
        const PAGES: &[(&str, &str)] = &[$($((stringify!($name), $path),)*)*];

        $(mod $module {
            $(#[test]
            fn $name() {
                super::check_page($path, super::Setup::$setup);
            })*
        })*
    };
}

pages! {
    start {
        readme: Newcomer "README.md",
        first_container: Newcomer "docs/start/first-container.md",
    }
    containers {
        builds: Engine "docs/reference/engine/builds.md",
        containers: Engine "docs/reference/engine/containers.md",
        data: Engine "docs/concepts/data.md",
        engine: Engine "docs/concepts/engine.md",
        images: Engine "docs/reference/engine/images.md",
        networks: Engine "docs/reference/engine/networks.md",
        registry: Engine "docs/reference/engine/registry.md",
        runtime: Engine "docs/reference/engine/runtime.md",
        sockets: Engine "docs/reference/engine/sockets.md",
    }
    apps {
        api: Engine "docs/reference/apps/api.md",
        compose: Engine "docs/reference/apps/compose.md",
        https: Engine "docs/reference/apps/https.md",
        releases: Engine "docs/concepts/releases.md",
        status: Engine "docs/reference/operations/status.md",
    }
    cluster {
        api_server: Server "docs/reference/cluster/api-server.md",
        cluster: Host "docs/concepts/cluster.md",
        kubectl: Server "docs/reference/cluster/kubectl.md",
        offers: Host "docs/reference/cluster/offers.md",
        on_a_cluster: Host "docs/reference/apps/on-a-cluster.md",
        rotation: Server "docs/reference/cluster/rotation.md",
        snapshots: Server "docs/reference/cluster/snapshots.md",
        swarm: Host "docs/reference/cluster/swarm.md",
    }
    infra {
        infra: Engine "docs/reference/infra/infra.md",
        state: Engine "docs/reference/infra/state.md",
    }
    toolbox {
        shell: Engine "docs/reference/os/shell.md",
        toolbox: Engine "docs/reference/os/toolbox.md",
        versions: Engine "docs/project/versions.md",
    }
    other {
        devbox: Engine "docs/reference/devbox.md",
        host_configuration: Engine "docs/reference/os/host-configuration.md",
        packages: Engine "docs/reference/os/packages.md",
        store: Engine "docs/reference/store.md",
    }
}

#[test]
fn every_page_with_commands_has_a_test_of_its_name() {
    let root = repository();
    let mut documents = vec![root.join("README.md")];
    documents.extend(files(&root.join("docs"), "md"));
    // `shop/guides.sh` runs these pages.
    let with_the_shop = ["docs/guides", "docs/start/tutorial.md"].map(|path| root.join(path));
    documents.retain(|path| !with_the_shop.iter().any(|prefix| path.starts_with(prefix)));
    documents.retain(|path| !commands_of(path).is_empty());

    let test_of = |path: PathBuf| {
        let stem = path.file_stem().expect("a name").to_string_lossy();
        (stem.to_lowercase().replace('-', "_"), path.clone())
    };
    let expected = BTreeSet::from_iter(documents.into_iter().map(test_of));
    let listed = PAGES.iter().map(|(name, path)| ((*name).to_owned(), root.join(path)));
    let listed = BTreeSet::from_iter(listed);
    let differences = Vec::from_iter(expected.symmetric_difference(&listed));
    assert!(differences.is_empty(), "correct `pages!`: {differences:?}");
}

/// Returns the files below a folder that have this extension, sorted. Skips `node_modules`.
pub(super) fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).expect("the folder exists") {
        let path = entry.expect("reads").path();
        if path.is_dir() && !path.ends_with("node_modules") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|found| found == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}

pub(super) fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

/// Returns the `sh` blocks of a page.
fn commands_of(document: &Path) -> String {
    let text = std::fs::read_to_string(document).expect("a document is text");
    blocks(&text, "sh").join("\n")
}

/// Runs the commands of a page, after the set-up that it assumes.
fn check_page(path: &str, setup: Setup) {
    if !rustix::process::geteuid().is_root() {
        return skip(path, "containers with limits need root");
    }
    if !Path::new("/bin/busybox").exists() {
        return skip(path, "busybox-static is not installed");
    }

    let image = if setup == Setup::Newcomer { "rm -r rootfs rootfs.tar\n" } else { IMPORT_DEMO };
    let server = if setup == Setup::Server { START_SERVER } else { "" };
    let commands = commands_of(&repository().join(path));
    let script = format!("set -ex\n{image}{server}{commands}");

    let dir = tempfile::tempdir().expect("temporary directory");
    let bin = prepare(dir.path());

    let mut command = Command::new("timeout");
    command.arg("1200").current_dir(dir.path()).stdin(std::process::Stdio::null());
    command.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default()));
    match setup {
        Setup::Newcomer | Setup::Engine => with_own_engine(&mut command, dir.path(), &script),
        Setup::Host | Setup::Server => on_a_host(&mut command, &script),
    }

    let output = command.output().expect("sh runs");
    assert!(
        output.status.success(),
        "{path}: {}\n{}{}",
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
}

/// Completes the command so that the script has a host to itself, with the default paths.
fn on_a_host(command: &mut Command, script: &str) {
    let boot = r#"unset KUBECONFIG; hosts create a && on a sh -c "$0""#;
    command.arg(repository().join("scripts/hosts.sh")).args(["isolate", "sh", "-c", boot, script]);
    command.env("ISOPOD_BIN", super::isopod()).env("HOSTS_TMPFS", "1");
}

/// Completes the command so that the script has a network, and an engine in `dir`.
fn with_own_engine(command: &mut Command, dir: &Path, script: &str) {
    // A backup must not find this machine's own settings or cluster.
    let hide = "for own in /etc/isopod /var/lib/isopod; do [ ! -d $own ] || mount -t tmpfs tmpfs $own || exit; done\n";
    let prelude = "ip link set lo up; trap 'isopod ps -aq | xargs -r isopod rm -f >/dev/null; isopod system shutdown >/dev/null 2>&1' EXIT\n";
    command
        .args(["unshare", "--net", "--mount", "sh", "-c"])
        .arg(format!("{hide}{prelude}{script}"))
        .env("HOME", dir)
        .env("ISOPOD_DATA_ROOT", dir.join("data"))
        .env("ISOPOD_EXEC_ROOT", dir.join("exec"))
        .env("ISOPOD_HOST", format!("unix://{}/s.sock", dir.display()))
        // On a busy machine, the store may need more than the default 5 s to start or to sync.
        .envs([("ETCDCTL_DIAL_TIMEOUT", "60s"), ("ETCDCTL_COMMAND_TIMEOUT", "60s")]);
}

/// Creates `rootfs.tar` and a `bin` directory with links to the programs under test in `dir`.
/// Returns the path of `bin`.
pub(super) fn prepare(dir: &Path) -> PathBuf {
    let bin = dir.join("bin");
    let rootfs = dir.join("rootfs");
    for made in [&bin, &rootfs.join("bin"), &rootfs.join("etc"), &rootfs.join("tmp")] {
        std::fs::create_dir_all(made).expect("makes");
    }
    for name in ["isopod", "isopod-runtime"] {
        symlink(super::isopod(), bin.join(name)).expect("links");
    }
    // `isobox` is built beside `isopod`. Only the pages about the toolbox need it.
    symlink(super::isopod().with_file_name("isobox"), bin.join("isobox")).expect("links");

    std::fs::copy("/bin/busybox", rootfs.join("bin/busybox")).expect("copies");
    let applets = Command::new("/bin/busybox").arg("--list").output().expect("busybox runs").stdout;
    for applet in String::from_utf8(applets).expect("names").lines().filter(|a| *a != "busybox") {
        symlink("busybox", rootfs.join("bin").join(applet)).expect("links");
    }
    std::fs::write(rootfs.join("etc/passwd"), "root:x:0:0:root:/root:/bin/sh\n").expect("writes");

    let mut tar = Command::new("tar");
    tar.arg("-C").arg(&rootfs).arg("-cf").arg(dir.join("rootfs.tar")).arg(".");
    assert!(tar.status().expect("tar runs").success());
    bin
}

/// Returns the contents of the fenced blocks of one language.
fn blocks(text: &str, language: &str) -> Vec<String> {
    let mut blocks = Vec::new();
    // The language and the content so far of the block that is open.
    let mut open: Option<(&str, String)> = None;
    for line in text.lines() {
        if let Some(info) = line.strip_prefix("```") {
            match open.take() {
                None => open = Some((info.trim(), String::new())),
                Some((opened, content)) if opened == language => blocks.push(content),
                Some(_) => {}
            }
        } else if let Some((_, content)) = &mut open {
            content.push_str(line);
            content.push('\n');
        }
    }
    blocks
}

#[test]
fn only_blocks_of_the_language_are_found() {
    let text = "a\n```sh\none\n```\n```console\n$ no\n```\n```sh\ntwo\n```\n";
    assert_eq!(blocks(text, "sh"), ["one\n", "two\n"]);
}

#[test]
fn the_task_guides_are_short_and_need_no_shell_on_a_server() {
    let names =
        "add-a-machine back-up cdn ci database deploy monitor replace-a-machine restore upgrade";
    let mut lines = 0;
    for name in names.split(' ') {
        let path = repository().join(format!("docs/guides/{name}.md"));
        let text = std::fs::read_to_string(path).expect("the guide exists");
        let commands = [blocks(&text, "sh"), blocks(&text, "console")].concat().concat();
        lines += commands.lines().filter(|line| !line.is_empty()).count();

        // Only the CI guide calls `ssh`, once, because a CI job has no isopod to reach the server.
        let expected = usize::from(name == "ci");
        let remote =
            commands.split_whitespace().filter(|word| ["scp", "ssh", "systemctl"].contains(word));
        assert_eq!(remote.count(), expected, "{name}");
    }
    assert!(lines <= 60, "{lines} lines of commands");
}
