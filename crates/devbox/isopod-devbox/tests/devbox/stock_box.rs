//! The life of machines on a stock Debian box, with systemd and OpenSSH, as an ordinary user.

use std::fs;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;

use isopod_testkit::Limited;

use crate::fixture::Project;

const BUILD_SCRIPT: &str = include_str!("stock_box.sh");
const GEMS: &str = "/usr/share/rubygems-integration/all/gems";

/// The machines are named after their boxes' formats.
const MACHINES: [&str; 2] = ["libvirt", "virtualbox"];
const VAGRANTFILE: &str = r##"
Vagrant.configure("2") do |c|
  c.vm.boot_timeout = 800
  c.ssh.connect_timeout = 90
  c.vm.synced_folder "site", "/srv/site", owner: "www-data", mount_options: ["fmode=640"]

  %w[libvirt virtualbox].each_with_index do |name, index|
    c.vm.define name do |m|
      m.vm.box = name
      m.vm.box_url = "../#{name}.box"
      m.vm.hostname = "#{name}.test"
      m.vm.network "private_network", ip: "192.168.56.#{10 + index}"
      m.vm.provision "shell", inline: 'echo "$(id -un)@$(hostname -f)" >>/vagrant/provisioned'
    end
  end
end
"##;

const CLOUD_VAGRANTFILE: &str = r#"
Vagrant.configure("2") do |c|
  c.vm.define "web"
  c.vm.boot_timeout = 800
  c.ssh.connect_timeout = 90
  c.vm.box = "cloud"
  c.vm.box_url = "../cloud.img"
  c.vm.network "private_network", ip: "192.168.56.10"
  c.vm.provision("hosts") { |hosts| hosts.add_host "192.168.56.20", ["db.test", "db"] }
  c.vm.provision "shell", inline: "cloud-init status >/vagrant/status"
end
"#;

/// Returns the public half of Vagrant's published key, from Debian's package.
fn published_key() -> Option<PathBuf> {
    let gems = fs::read_dir(GEMS).ok()?.flatten();
    gems.map(|gem| gem.path().join("keys/vagrant.pub")).find(|file| file.exists())
}

/// Returns the directory with the boxes, which are built if they are not in the cache.
fn cached_boxes(key: &Path) -> PathBuf {
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR"));
    fs::create_dir_all(cache).unwrap();
    // A second test, also in another process, waits for the boxes that the first is building.
    let building = fs::File::create(cache.join("stock-box.lock")).unwrap();
    building.lock().unwrap();

    let mut hasher = DefaultHasher::new();
    BUILD_SCRIPT.hash(&mut hasher);
    let boxes = cache.join(format!("stock-box-{:016x}", hasher.finish()));
    if boxes.exists() {
        return boxes;
    }

    let work = tempfile::tempdir_in(cache).unwrap();
    // The namespace keeps the bootstrap's mounts from outliving it.
    let mut build = Command::new("unshare");
    build.args(["--mount", "sh", "-c", BUILD_SCRIPT, "stock_box.sh"]).arg(work.path()).arg(key);
    let output = Limited::seconds(1800).output(&mut build).unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    fs::rename(work.keep(), &boxes).unwrap();
    boxes
}

fn ssh(project: &Project, machine: &str, script: &str) -> String {
    project.ok(&["ssh", machine, "-c", script])
}

/// Checks that `daemon` alone manages the network, and that the mounts and the private network work.
fn assert_configured(project: &Project, daemon: &str) {
    for (machine, peer) in [("libvirt", "virtualbox"), ("virtualbox", "libvirt")] {
        let script = format!(
            "cat /proc/[0-9]*/comm | grep -xE 'dhclient|systemd-network|NetworkManager'
             sudo stat -c '%U %a' /srv/site/page; hostname -f
             busybox nc {peer} 22 </dev/null | cut -c-15"
        );
        let expected = format!("{daemon}\nwww-data 640\n{machine}.test\nSSH-2.0-OpenSSH");
        assert_eq!(ssh(project, machine, &script), expected);
    }
}

/// Runs `script` as root in the guests, and reboots them from within.
fn reboot(project: &Project, machines: &[&str], script: &str) {
    for machine in machines {
        ssh(project, machine, &format!("sudo sh -ec '{script}'; touch /dev/shm/old-boot"));
        // The connection may end before the command does.
        project.devbox(&["ssh", machine, "-c", "sudo reboot"]);
    }
    for machine in machines {
        project.shell(&format!(
            "until $ISOPOD devbox ssh {machine} -c 'test ! -e /dev/shm/old-boot'; do sleep 2; done"
        ));
    }
}

mod long {
    use super::*;

    #[test]
    fn both_formats_go_from_up_to_destroy_under_three_network_managers() {
        let Some(key) = published_key() else {
            return isopod_testkit::skip("devbox stock box", "vagrant is not installed");
        };
        let Some(project) = Project::new(VAGRANTFILE).isolated("devbox stock box") else { return };
        let boxes = cached_boxes(&key);
        project.shell(&format!("mkdir site; touch site/page; cp '{}'/*.box ..", boxes.display()));
        let project = project.unprivileged();

        let up = project.shell("$ISOPOD devbox up 2>&1");
        assert!(up.contains("The host does not reach 192.168.56.10: that needs root"), "{up}");
        assert!(!up.contains("Error"), "{up}");
        assert_eq!(project.shell("cat provisioned"), "root@libvirt.test\nroot@virtualbox.test");
        assert_eq!(ssh(&project, "virtualbox", "ls /sys/class/net"), "enp0s3\nenp0s8\nlo");
        assert_eq!(ssh(&project, "libvirt", "cut -c-11 .ssh/authorized_keys"), "ssh-ed25519");
        assert_configured(&project, "dhclient");

        reboot(&project, &MACHINES, "echo netplan >/etc/network-manager-choice");
        assert_configured(&project, "systemd-network");
        // NetworkManager leaves alone the cards that the others' files name.
        let remove_others = "rm /etc/netplan/* /etc/network/interfaces";
        let choose = "echo NetworkManager >/etc/network-manager-choice";
        reboot(&project, &MACHINES, &format!("{remove_others}; {choose}"));
        assert_configured(&project, "NetworkManager");

        let write_notes = |text: &str| {
            for machine in MACHINES {
                ssh(&project, machine, &format!("echo {text} >note; sync"));
            }
        };
        write_notes("before");
        project.ok(&["snapshot", "save", "one"]);
        write_notes("after");
        project.ok(&["snapshot", "restore", "one"]);
        assert_configured(&project, "NetworkManager");

        for machine in MACHINES {
            project.shell(&format!("rm ../{machine}.box"));
            project.ok(&["package", machine, "--output", &format!("../{machine}.box")]);
            project.ok(&["destroy", "--force", machine]);
            project.ok(&["box", "remove", machine]);
        }
        project.ok(&["up", "--no-provision"]);
        assert_configured(&project, "NetworkManager");
        for machine in MACHINES {
            assert_eq!(ssh(&project, machine, "cat note"), "before");
        }

        project.ok(&["destroy", "--force"]);
        assert_eq!(project.ok(&["status"]).matches("not created").count(), 2);
        assert_eq!(project.shell("ls ../isopod/instances"), "");
    }

    #[test]
    fn a_cloud_image_is_provisioned_after_cloud_init_and_keeps_its_names() {
        let Some(key) = published_key() else {
            return isopod_testkit::skip("devbox cloud image", "vagrant is not installed");
        };
        let Some(project) = Project::new(CLOUD_VAGRANTFILE).isolated("devbox cloud image") else {
            return;
        };
        project.shell(&format!("cp '{}/cloud.img' ..", cached_boxes(&key).display()));
        let project = project.unprivileged();

        project.ok(&["up"]);
        assert_eq!(project.shell("cat status"), "status: done");

        reboot(&project, &["web"], ":");
        let script = "cloud-init status --wait >/dev/null; cat /vagrant/status
                      getent hosts $(hostname) db | cut -d' ' -f1; cat /sys/block/vda/size";
        let sectors = (40_u64 << 30) / 512;
        let expected = format!("status: done\n192.168.56.10\n192.168.56.20\n{sectors}");
        assert_eq!(ssh(&project, "web", script), expected);
    }
}
