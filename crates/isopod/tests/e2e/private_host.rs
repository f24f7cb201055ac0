//! Scripts that need a host to themselves, with isopod's default directories.
//!
//! Each is process 1 of its own PID, network, mount and cgroup namespaces, in which `/run`,
//! `/var/lib`, `/var/log` and `/etc` are private. Everything that it starts ends with it.

use std::path::Path;
use std::process::Command;

use isopod_testkit::{Limited, is_root, peer, remove_cgroups, skip, temp_dir};

use super::users::text;

const PROGRAMS: [&str; 9] =
    ["bash", "busybox", "curl", "git", "iptables", "mkfs.ext4", "newuidmap", "nft", "sudo"];

/// Runs `private_host/NAME.sh` after `private_host/prelude.sh`.
fn run(name: &str) {
    run_with(name, &[], 900);
}

fn run_with(name: &str, variables: &[(&str, &str)], limit_s: u64) {
    if !is_root() {
        return skip(name, "needs root");
    }
    if let Some(missing) = PROGRAMS.into_iter().find(|program| peer(program).is_none()) {
        return skip(name, &format!("needs {missing}"));
    }

    let directory = temp_dir("host").expect("temporary directory");
    super::documentation::prepare(directory.path());
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let scripts = root.join("tests/e2e/private_host");
    let cgroup = format!("isopod-{name}-{}", std::process::id());

    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
    command.arg(root.join("../../scripts/confine")).arg(&cgroup).arg("bash");
    command.arg(scripts.join("prelude.sh")).arg(scripts.join(format!("{name}.sh")));
    command.current_dir(directory.path()).env_clear().env("PROGRAM", super::isopod());
    command.env("PATH", "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin").env("HOME", directory.path());

    command.envs(variables.iter().copied());

    let output = Limited::seconds(limit_s).output(&mut command);
    let removed = Limited::HANG.until("the cgroups are removed", || remove_cgroups(&cgroup));
    let output = output.expect("the script ends");
    assert!(output.status.success(), "{}", text(&output));
    removed.expect("nothing is left");
}

#[test]
fn uninstall_undoes_a_node_and_keeps_its_data_until_the_purge() {
    run("uninstall-node");
}

#[test]
fn uninstall_leaves_alone_what_is_not_its_own() {
    run("uninstall-neighbours");
}

#[test]
fn a_rootless_engine_deploys_and_uninstalls() {
    run("rootless");
}

#[test]
fn start_first_loses_no_request_and_rollback_returns() {
    run("start-first");
}

#[test]
fn up_over_ssh_sends_only_the_missing_layers_and_files() {
    run("ship");
}

#[test]
fn up_deploys_and_follows_a_git_branch() {
    run("git");
}

#[test]
fn a_release_ends_on_the_new_version_or_the_last_good_one() {
    run("releases");
}

#[test]
fn a_sudo_user_installs_and_deploys_with_one_login() {
    run("stock-server");
}

mod long {
    use std::path::PathBuf;

    use super::*;

    /// Runs `steps` releases of `examples/shop`, on a base image that is built once.
    fn shop(steps: &str, kills: &str) {
        if !is_root() || ["jq", "mmdebstrap"].into_iter().any(|program| peer(program).is_none()) {
            return skip("shop", "needs root, jq and mmdebstrap");
        }
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/shop");
        let base = base_image(&example);
        let seed = std::env::var("SHOP_SEED").unwrap_or_else(|_| std::process::id().to_string());

        let variables = [
            ("SHOP", example.to_str().expect("UTF-8")),
            ("SHOP_BASE", base.to_str().expect("UTF-8")),
            ("SEED", &seed),
            ("STEPS", steps),
            ("KILLS", kills),
        ];
        run_with("shop", &variables, 3600);
    }

    fn base_image(example: &Path) -> PathBuf {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("shop-base.tar");
        let lock = std::fs::File::create(path.with_extension("lock")).expect("a lock file");
        lock.lock().expect("the lock");
        if path.exists() {
            return path;
        }

        let script = r#". /etc/os-release
            mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
            mmdebstrap --variant=minbase --format=tar --include="$(xargs <packages.txt)" \
                "$VERSION_CODENAME" "$0.new" "$mirror" && mv "$0.new" "$0""#;
        let mut command = Command::new("sh");
        command.args(["-c", script]).arg(&path).current_dir(example);
        let output = Limited::seconds(1800).output(&mut command).expect("mmdebstrap ends");
        assert!(output.status.success(), "{}", text(&output));
        path
    }

    #[test]
    fn twenty_releases_of_the_shop_fail_no_request() {
        shop("20", "no");
    }

    #[test]
    fn the_shop_keeps_its_orders_through_bad_releases_and_kills() {
        shop("50", "yes");
    }
}
