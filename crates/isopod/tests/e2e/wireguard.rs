//! A cluster across a NAT, in a virtual machine: the kernels that run the tests may lack WireGuard.

mod long {
    use std::path::Path;
    use std::process::Command;
    use std::time::Duration;

    use anyhow::{Context, Result, ensure};
    use isopod_testkit::vm::{Job, Vm};
    use isopod_testkit::{Limited, peer, skip, temp_dir};

    /// The programs whose BusyBox applets lack options that the scripts use.
    const PROGRAMS: &str = "dash env install ip mount nft nsenter setsid sleep tcpdump unshare";
    const MODULES: &str = "wireguard vxlan veth bridge br_netfilter overlay nf_tables nft_chain_nat \
        nft_nat nft_masq nft_ct nft_fib_inet nft_numgen nft_reject_inet nft_compat nf_conntrack_netlink";

    #[test]
    fn an_agent_behind_nat_serves_exec_and_encrypted_pod_traffic() -> Result<()> {
        let needed = ["qemu-system-x86_64", "busybox", "strip"];
        let mut needed = needed.into_iter().chain(PROGRAMS.split(' '));
        if let Some(missing) = needed.find(|name| peer(name).is_none()) {
            skip("WireGuard in a virtual machine", &format!("needs {missing}"));
            return Ok(());
        }

        // The guest holds its files in memory.
        let scratch = temp_dir("wireguard")?;
        let isopod = scratch.path().join("isopod");
        let mut strip = Command::new("strip");
        strip.arg("-o").arg(&isopod).arg(crate::isopod());
        ensure!(Limited::HANG.output(&mut strip)?.status.success(), "cannot strip isopod");

        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let start = "/bin/busybox --install -s /bin; ln -sf /usr/bin/dash /bin/sh; mkdir /var/lib /var/log
            PATH=/usr/bin:/bin ISOPOD_BIN=/srv/isopod sh /srv/hosts.sh isolate sh /srv/wireguard.sh";
        let mut job = Job::new(Path::new(env!("CARGO_BIN_EXE_isopod")).with_file_name("vm-init"))
            .file(isopod, "/srv/isopod")
            .file(root.join("scripts/hosts.sh"), "/srv/hosts.sh")
            .file(root.join("crates/isopod/tests/e2e/wireguard.sh"), "/srv/wireguard.sh")
            .program(&peer("busybox").context("busybox")?, "/bin/busybox")?
            .command(["/usr/bin/dash", "-c", start])
            .memory_mib(3072)
            .limit(Duration::from_secs(1800));
        for name in PROGRAMS.split(' ') {
            job = job.program(&peer(name).context(name)?, &format!("/usr/bin/{name}"))?;
        }
        for name in MODULES.split_whitespace() {
            job = job.module(name);
        }

        let report = Vm::prepare()?.run(&job)?;
        ensure!(report.results.first().is_some_and(|it| it.status == 0), "{report:#?}");
        Ok(())
    }
}
