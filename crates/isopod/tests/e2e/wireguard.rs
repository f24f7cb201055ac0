//! A cluster across two NATs. It uses the kernel's WireGuard if there is one, and else wireguard-go.

mod long {
    use std::process::Command;

    use anyhow::{Result, ensure};
    use isopod_testkit::{Limited, is_root, peer, skip};

    const HOSTS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../scripts/hosts.sh");
    const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/e2e/wireguard.sh");

    #[test]
    fn agents_behind_nat_are_full_members_and_send_no_plaintext() -> Result<()> {
        let needed = ["busybox", "nft", "socat", "tcpdump", "wg", "wireguard-go"];
        if !is_root() || needed.iter().any(|name| peer(name).is_none()) {
            skip("a cluster behind NAT", &format!("needs root, {}", needed.join(", ")));
            return Ok(());
        }

        let mut command = Command::new("sh");
        command.args([HOSTS, "isolate", "sh", SCRIPT]);
        command.env("ISOPOD_BIN", crate::isopod()).env("HOSTS_TMPFS", "1");
        let output = Limited::seconds(1800).output(&mut command)?;
        let printed = [output.stdout, output.stderr].concat();
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
        Ok(())
    }
}
