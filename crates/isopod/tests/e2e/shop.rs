//! `examples/shop` on the engine and on the cluster: see the scripts in `shop/`.

pub(super) mod long {
    use std::path::{Path, PathBuf};
    use std::process::{Command, Stdio};

    use isopod_testkit::vm::Debian;
    use isopod_testkit::{Limited, ProcessGuard, is_root, peer, skip};

    use super::super::users::text;

    #[test]
    fn twenty_releases_on_the_engine_fail_no_request() {
        play("engine", &["--plain", "--steps=20"]);
    }

    #[test]
    fn twenty_releases_on_the_cluster_fail_no_request() {
        play("cluster", &["--plain", "--steps=20"]);
    }

    #[test]
    fn histories_on_the_engine_keep_the_promises() {
        play("engine", &["--histories=25"]);
    }

    #[test]
    fn histories_on_the_cluster_keep_the_promises() {
        play("cluster", &["--histories=25"]);
    }

    #[test]
    fn git_and_ssh_alone_deploy_to_the_engine() {
        run("push.sh", "engine", &[]);
    }

    #[test]
    fn git_and_ssh_alone_deploy_to_the_cluster() {
        run("push.sh", "cluster", &[]);
    }

    #[test]
    fn three_servers_upgrade_from_the_last_release_and_fall_back() {
        let Ok(released) = std::env::var("ISOPOD_RELEASED_SITE") else {
            return skip("shop", "needs the release that scripts/test --long builds");
        };
        run("upgrade.sh", &released, &[]);
    }

    #[test]
    fn the_task_guides_lose_no_order() {
        let Some(mut script) = guides("guides.sh") else { return };
        let example = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/shop");
        finish(script.arg(base_image(&example)));
    }

    #[test]
    fn the_task_guides_work_on_debian_13_with_ufw() {
        if let Some(reason) = Debian::missing_prerequisite() {
            return skip("shop", &reason);
        }
        let Some(mut script) = guides("guides-on-debian.sh") else { return };
        finish(script.arg(Debian::image("trixie", &["sudo", "ufw"]).expect("a disk image")));
    }

    #[test]
    fn the_task_guides_work_on_debian_13_with_sudo_rs_firewalld_and_a_small_mtu() {
        follow_guides_on_rented_host("firewalld");
    }

    #[test]
    fn the_task_guides_work_on_debian_13_with_only_ipv6() {
        follow_guides_on_rented_host("ipv6");
    }

    #[test]
    fn the_task_guides_work_on_three_machines_of_the_host_os() {
        if let Some(reason) = Debian::missing_prerequisite() {
            return skip("shop", &reason);
        }
        let Some(mut script) = guides("guides-on-host-os.sh") else { return };
        let releases = tempfile::tempdir().expect("a directory");

        let mut build = Command::new(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/e2e/shop/host-os-releases.sh"
        ));
        build.env("ISOPOD_BIN", super::super::isopod());
        build.env("ISOBOX_BIN", isopod_testkit::isobox());
        build.env("ISOPOD_INIT_BIN", isopod_testkit::init());
        finish(build.arg(releases.path()));
        finish(script.arg(releases.path()));
    }

    #[test]
    fn histories_of_machines_have_one_writer_and_lose_no_row() {
        if !has_prerequisites(&["nft", "python3", "redis-check-rdb", "ssh"]) {
            return;
        }
        // Each history needs machines of its own.
        for seed in (first_seed()..).take(30) {
            finish(isolated("machines.py").args(["--steps=1", &format!("--seed={seed}")]));
        }
    }

    fn follow_guides_on_rented_host(kind: &str) {
        if let Some(reason) = Debian::missing_prerequisite() {
            return skip("shop", &reason);
        }
        let Some(mut script) = guides("guides-on-rented-hosts.sh") else { return };
        // systemd-resolved recommends the two modules for the C library's resolver.
        let packages = "firewalld libnss-myhostname libnss-resolve sudo sudo-rs systemd-resolved";
        let image = Debian::image("trixie", &Vec::from_iter(packages.split(' ')));
        finish(script.arg(image.expect("a disk image")).arg(kind));
    }

    /// Returns a script that follows the guides, unless the test is skipped.
    fn guides(script: &str) -> Option<Command> {
        let programs = [
            "dnsmasq",
            "docker-registry",
            "git",
            "mmdebstrap",
            "nft",
            "openssl",
            "pebble",
            "python3",
            "ssh",
            "sudo",
        ];
        has_prerequisites(&programs).then(|| isolated(script))
    }

    /// Returns whether the test runs as root and finds the programs. If not, reports it as skipped.
    fn has_prerequisites(programs: &[&str]) -> bool {
        let has_all = is_root() && programs.iter().all(|program| peer(program).is_some());
        if !has_all {
            skip("shop", &format!("needs root, {}", programs.join(", ")));
        }
        has_all
    }

    /// Returns `SHOP_SEED`, which repeats an earlier run, or else a seed that differs between runs.
    fn first_seed() -> u32 {
        let given = std::env::var("SHOP_SEED").map(|seed| seed.parse().expect("a number"));
        given.unwrap_or_else(|_| std::process::id())
    }

    fn play(target: &str, flags: &[&str]) {
        run("histories.py", target, &[&["--seed", &first_seed().to_string()], flags].concat());
    }

    /// Runs a script with `target`, the base image and `flags` as its arguments. The target is
    /// `engine` or `cluster`, or for `upgrade.sh` the folder of the last release.
    fn run(script: &str, target: &str, flags: &[&str]) {
        if !has_prerequisites(&["git", "mmdebstrap", "nft", "python3", "ssh"]) {
            return;
        }
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let base = base_image(&root.join("../../examples/shop"));

        finish(isolated(script).arg(target).arg(base).args(flags));
    }

    fn isolated(script: &str) -> Command {
        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut command = Command::new(root.join("../../scripts/hosts.sh"));
        command.arg("isolate").arg(root.join("tests/e2e/shop").join(script));
        command.env("ISOPOD_BIN", super::super::isopod());
        command
    }

    /// Runs a script that must succeed. Its output bypasses the harness, so that the log shows the
    /// progress, and keeps the seed and the last step if the test is killed.
    fn finish(command: &mut Command) {
        command.stdin(Stdio::null()).stdout(std::io::stderr());
        let mut script = ProcessGuard::spawn(command).expect("the script starts");
        let status = Limited::seconds(7200).wait(&mut script).expect("the script ends");
        assert!(status.success(), "the script has failed: {status}");
    }

    /// Returns an archive of Debian with the shop's packages, which is built once.
    pub(crate) fn base_image(example: &Path) -> PathBuf {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join("shop-base.tar");
        let lock = std::fs::File::create(path.with_extension("lock")).expect("a lock file");
        lock.lock().expect("the lock");
        if path.exists() {
            return path;
        }

        let script = r#". /etc/os-release
            mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
            for path in 'share/doc' 'share/locale' 'lib/*/libLLVM' 'lib/*/libz3'; do
                echo "path-exclude=/usr/$path*"
            done >"$0.unused"
            mmdebstrap --dpkgopt="$0.unused" --variant=minbase --format=tar --include="$(xargs <packages.txt)" \
                "$VERSION_CODENAME" "$0.new" "$mirror" && mv "$0.new" "$0""#;
        let mut command = Command::new("sh");
        command.args(["-c", script]).arg(&path).current_dir(example);
        let output = Limited::seconds(1800).output(&mut command).expect("mmdebstrap ends");
        assert!(output.status.success(), "{}", text(&output));
        path
    }
}
