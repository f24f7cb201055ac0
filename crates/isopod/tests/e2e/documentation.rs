//! Runs every `sh` block of the README and of the manual, in order, as a reader would.
//!
//! Each document gets an engine and a network of its own, and `isopod`, `isopod-runtime` and `isobox`
//! on its PATH. The pages for newcomers get nothing else. The others find `rootfs.tar` (busybox), and
//! the image `demo` made of it. Blocks marked `console` are not run. A page that starts a cluster,
//! or assumes one, gets a whole simulated host. `shop/guides.sh` runs the tutorial and the guides.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_testkit::skip;

const FOR_NEWCOMERS: [&str; 2] = ["README.md", "first-container.md"];
const WITH_A_CLUSTER: [&str; 4] = ["cluster.md", "on-a-cluster.md", "offers.md", "swarm.md"];
const ON_A_RUNNING_SERVER: [&str; 4] =
    ["api-server.md", "snapshots.md", "rotation.md", "kubectl.md"];
const START_SERVER: &str = "isopod server >server.log 2>&1 &
until isopod kubectl get serviceaccount default 2>/dev/null; do sleep 1; done\n";
const IMPORT_DEMO: &str = "isopod import -c 'CMD [\"/bin/sh\"]' rootfs.tar demo\n";

#[test]
fn every_command_in_the_documentation_works() {
    check_pages("every_command_in_the_documentation_works", false);
}

#[test]
fn every_command_about_a_cluster_works() {
    check_pages("every_command_about_a_cluster_works", true);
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

fn needs_cluster(document: &Path) -> bool {
    WITH_A_CLUSTER.iter().chain(&ON_A_RUNNING_SERVER).any(|name| document.ends_with(name))
}

/// Runs either the pages that need a cluster, or the others.
fn check_pages(name: &str, with_cluster: bool) {
    if !rustix::process::geteuid().is_root() {
        return skip(name, "containers with limits need root");
    }
    if !Path::new("/bin/busybox").exists() {
        return skip(name, "busybox-static is not installed");
    }

    let root = repository();
    let mut documents = vec![root.join("README.md")];
    documents.extend(files(&root.join("docs"), "md"));
    // `shop/guides.sh` runs these pages.
    let with_the_shop = ["docs/guides", "docs/start/tutorial.md"].map(|path| root.join(path));
    documents.retain(|path| !with_the_shop.iter().any(|prefix| path.starts_with(prefix)));
    documents.retain(|path| needs_cluster(path) == with_cluster);
    documents.sort();

    let failures: Vec<String> = documents.iter().filter_map(|path| run(path).err()).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n\n"));
}

/// Returns a script of the set-up that a page assumes, followed by the page's `sh` blocks.
/// Returns `None` for a page without such blocks.
fn script_of(document: &Path) -> Option<String> {
    let text = std::fs::read_to_string(document).expect("a document is text");
    let commands = blocks(&text, "sh").join("\n");
    if commands.is_empty() {
        return None;
    }

    let is_for_newcomers = FOR_NEWCOMERS.iter().any(|name| document.ends_with(name));
    let image = if is_for_newcomers { "rm -r rootfs rootfs.tar\n" } else { IMPORT_DEMO };
    let needs_server = ON_A_RUNNING_SERVER.iter().any(|name| document.ends_with(name));
    let server = if needs_server { START_SERVER } else { "" };
    Some(format!("set -ex\n{image}{server}{commands}"))
}

/// Runs the commands of a page. The error holds their output.
fn run(document: &Path) -> Result<(), String> {
    let Some(script) = script_of(document) else { return Ok(()) };
    let dir = tempfile::tempdir().expect("temporary directory");
    let bin = prepare(dir.path());

    let mut command = Command::new("timeout");
    command.arg("1200").current_dir(dir.path()).stdin(std::process::Stdio::null());
    command.env("PATH", format!("{}:{}", bin.display(), std::env::var("PATH").unwrap_or_default()));
    if needs_cluster(document) {
        on_a_host(&mut command, &script);
    } else {
        with_own_engine(&mut command, dir.path(), &script);
    }

    let output = command.output().expect("sh runs");
    if output.status.success() {
        return Ok(());
    }
    Err(format!(
        "{}: {}\n{}{}",
        document.display(),
        output.status,
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    ))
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
