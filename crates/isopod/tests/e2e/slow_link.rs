//! A deployment and a backup at 1 Mbit/s, with 300 ms of delay: see `slow_link.sh`.

mod long {
    use std::fs::File;
    use std::os::fd::AsFd;
    use std::path::Path;
    use std::process::Command;

    use anyhow::{Result, ensure};
    use isopod_testkit::link::FaultyLink;
    use isopod_testkit::{Limited, NetworkSandbox, ProcessGuard, is_root, peer, skip, temp_dir};
    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    #[test]
    fn a_deployment_a_backup_and_a_restore_finish() -> Result<()> {
        if !is_root() || peer("ssh").is_none() || peer("nft").is_none() {
            skip("a slow link", "needs root, ssh and nft");
            return Ok(());
        }
        let network = NetworkSandbox::new()?;
        let namespace = File::open(network.path())?;
        move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))?;
        let _to_server = FaultyLink::slow("0.0.0.0:2201".parse()?, "192.0.2.1:22".parse()?)?;
        let _to_nas = FaultyLink::slow("0.0.0.0:2202".parse()?, "192.0.2.2:22".parse()?)?;

        let root = Path::new(env!("CARGO_MANIFEST_DIR"));
        let work = temp_dir("slow")?;
        let mut script = Command::new(root.join("../../scripts/hosts.sh"));
        script.arg("isolate").arg(root.join("tests/e2e/slow_link.sh")).current_dir(work.path());
        script.env("ISOPOD_BIN", super::super::isopod()).stdin(namespace).stdout(std::io::stderr());

        let status = Limited::seconds(3600).wait(&mut ProcessGuard::spawn(&mut script)?)?;
        ensure!(status.success(), "the script has failed: {status}");
        Ok(())
    }
}
