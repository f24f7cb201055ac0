//! Emulated machines on the tiny box of `examples/devbox`. Each test shares its boots among checks.

use std::fs;

use crate::fixture::{EXAMPLE, Project};

fn with_tiny_box(vagrantfile: &str) -> Option<Project> {
    let project = Project::new(vagrantfile).isolated("devbox machines")?;
    let vm = isopod_testkit::vm::Vm::prepare().unwrap();
    let package = vm.modules().ancestors().find(|path| path.join("boot").exists()).unwrap();
    project.shell(&format!("{EXAMPLE}/make-root.sh {} ../root.tar", vm.modules().display()));
    let kernel = format!("{}/boot/vmlinuz-{}", package.display(), vm.release());
    project.ok(&["box", "build", "tiny", "../root.tar", "--kernel", &kernel, "--size", "64M"]);
    Some(project)
}

fn single(settings: &str) -> String {
    format!(
        "Vagrant.configure('2') do |c|\nc.vm.box = 'tiny'\nc.vm.provider(:libvirt) {{ |v| v.memory = 256 }}\n{settings}\nend"
    )
}

#[test]
fn two_machines_share_folders_ports_and_a_network() {
    let Some(project) =
        with_tiny_box(&fs::read_to_string(format!("{EXAMPLE}/Vagrantfile")).unwrap())
    else {
        return;
    };
    let ssh = |script| project.ok(&["ssh", "-c", script]);
    project.ok(&["up"]);
    assert_eq!(project.shell("curl -sS --noproxy '*' http://127.0.0.1:8080/"), "Hello from web");
    assert_eq!(ssh("wget -qO- http://db/"), "Hello from db");
    assert_ne!(
        project.ok(&["port", "web", "--guest", "22"]),
        project.ok(&["port", "db", "--guest", "22"])
    );
    assert_eq!(project.devbox(&["ssh", "db", "--", "exit", "7"]).status.code(), Some(7));
    assert_eq!(project.ok(&["ssh", "/^d/", "--", "-T", "hostname"]), "db");
    assert!(project.error(&["status", "/x/"]).contains("matches none of"));
    assert_eq!(ssh("cut -c-11 .ssh/authorized_keys"), "ssh-ed25519");
    assert_eq!(
        project.shell("$ISOPOD devbox ssh-config >../config; ssh -F ../config db hostname"),
        "db"
    );

    project.shell("mkdir many; cd many; seq 300 | xargs touch; seq 100000 >../big");
    let script = "cd /vagrant; cp big copy; mkdir d; echo a >d/f; echo b >>d/f; mv d e; ln -s e/f link; chmod 755 copy; rm big; ls many | wc -l";
    assert_eq!(ssh(script), "300");
    assert_eq!(
        project
            .shell("seq 100000 | cmp - copy; test -x copy; test ! -e big; cat link; echo c >link"),
        "a\nb"
    );
    assert_eq!(ssh("cat /vagrant/e/f"), "c");

    project.ok(&["fault", "partition", "db"]);
    assert_eq!(ssh("sudo ping -c1 -W2 db >/dev/null || echo cut"), "cut");
    project.ok(&["fault", "heal"]);
    project.ok(&["suspend", "db"]);
    assert!(project.ok(&["status", "db"]).contains("paused"));
    project.ok(&["resume"]);
    assert_eq!(ssh("wget -qO- http://db/"), "Hello from db");

    ssh("echo before >note");
    project.ok(&["snapshot", "save", "one"]);
    ssh("echo after >note; sync");
    project.ok(&["snapshot", "restore", "web", "one"]);
    assert_eq!(ssh("cat note"), "before");
    project.ok(&["snapshot", "delete", "one"]);
    assert!(!project.ok(&["snapshot", "list"]).contains("one"));

    assert!(project.error(&["destroy"]).contains("--force"));
    assert_eq!(project.ok(&["global-status"]).matches("running").count(), 2);
    project.ok(&["destroy", "--force"]);
    assert_eq!(project.ok(&["status"]).matches("not created").count(), 2);
}

mod long {
    use super::{Project, fs, single, with_tiny_box};

    #[test]
    fn provisioners_triggers_and_packaging_after_a_killed_up() {
        let settings = r#"
            c.vm.provider(:libvirt) { |v| v.storage :file, size: "8M" }
            c.vm.synced_folder "site", "/srv/site", type: "rsync", rsync__exclude: "secret"
            c.vm.provision "file", source: "site/page", destination: "~/dir/page"
            c.vm.provision "shell", path: "script.sh", args: ["a b", 2], env: { X: "y" }, privileged: false
            c.vm.provision("ansible") { |a| a.playbook = "play.yml"; a.groups = { "g" => ["default"] }; a.extra_vars = { word: "played" } }
            c.vm.provision "failing", type: "shell", inline: "exit 3", run: "never"
            c.trigger.after(:up) { |t| t.run = { inline: "touch triggered" }; t.ruby { |_, machine| File.write("called", machine.name) } }"#;
        let Some(project) = with_tiny_box(&single(settings)) else { return };
        project.shell("mkdir site; echo page >site/page; touch site/secret");
        project.write("script.sh", "echo \"$1|$2|$X|$(id -un)\" >>log\r\n");
        project.write(
            "play.yml",
            "- {hosts: g, gather_facts: false, tasks: [{raw: 'echo {{ word }} >>log'}]}",
        );
        project.shell("$ISOPOD devbox up >/dev/null & until [ -s ../isopod/instances/*/pid ]; do sleep 0.1; done; kill -9 $!");
        project.ok(&["up"]);
        project.ok(&["up"]);
        assert_eq!(
            project.ok(&["ssh", "-c", "cat log dir/page; ls /srv/site"]),
            "a b|2|y|vagrant\nplayed\npage\npage"
        );
        project.shell("test -e ../isopod/instances/*/disk1.qcow2");
        assert_eq!(project.shell("cat triggered called"), "default");
        project.shell(
            "$ISOPOD devbox rsync-auto >/dev/null & trap \"kill $!\" EXIT
             for name in first second; do
                 touch site/$name; until $ISOPOD devbox ssh -c \"test -e /srv/site/$name\"; do sleep 0.5; done
             done",
        );
        assert!(project.error(&["provision", "--provision-with", "failing"]).contains("status 3"));

        project.ok(&["package", "--output", "../saved.box"]);
        project.ok(&["destroy", "--force"]);
        project.write("Vagrantfile", &single("c.vm.box = 'saved'; c.vm.box_url = '../saved.box'"));
        project.ok(&["up"]);
        project.ok(&["snapshot", "push"]);
        project.ok(&["ssh", "-c", "rm dir/page; sync"]);
        project.ok(&["snapshot", "pop", "--no-delete", "--no-start"]);
        assert!(project.ok(&["status"]).contains("poweroff"));
        project.ok(&["snapshot", "pop", "--no-provision"]);
        project.ok(&["reload"]);
        assert!(project.error(&["snapshot", "pop"]).contains("no snapshot"));
        assert_eq!(project.ok(&["ssh", "-c", "cat dir/page"]), "page");

        // The guest refuses all logins from now on.
        project.ok(&["ssh", "-c", "sudo sed -i /^vagrant:/d /etc/passwd"]);
        let saved = project.shell("$ISOPOD devbox snapshot save locked 2>&1");
        assert!(saved.contains("has not yet written"), "{saved}");
        assert!(project.ok(&["snapshot", "list"]).contains("locked"));
    }

    #[test]
    fn addresses_and_mounts_survive_a_reboot_and_a_renamed_project() {
        let settings = r#"
            c.vm.network "private_network", ip: "192.168.56.10"
            c.vm.synced_folder ".", "/srv", owner: "vagrant", group: "root", mount_options: ["fmode=640"]"#;
        let Some(project) = with_tiny_box(&single(settings)) else { return };
        project.ok(&["up"]);

        let output = project.shell(
            r#"cd ..; mv project moved; trap 'mv ../moved ../project' EXIT; cd moved
               $ISOPOD devbox ssh -c 'cat /proc/sys/kernel/random/boot_id >boot; sync; sudo reboot' || :
               until $ISOPOD devbox ssh -c '! cmp -s boot /proc/sys/kernel/random/boot_id'; do sleep 1; done
               $ISOPOD devbox ssh -c 'sudo stat -c "%U:%G %a" /srv/Vagrantfile; ip addr | grep -o "192.168.56.10/24"'"#,
        );
        assert_eq!(output, "vagrant:root 640\n192.168.56.10/24");

        // The host is on the network for as long as a machine is.
        project.ok(&["ssh", "-c", "sudo httpd -h /srv"]);
        assert!(
            project
                .shell("curl -sS --noproxy '*' http://192.168.56.10/Vagrantfile")
                .contains("tiny")
        );
        project.ok(&["destroy", "--force"]);
        project.shell("while ip route | grep -q 192.168.56; do sleep 0.5; done");
    }

    /// Public boxes have a boot loader on their disk, which the firmware starts.
    #[test]
    fn a_libvirt_box_boots_by_bios() {
        let settings = "c.vm.box = 'bios'; c.vm.box_url = '../bios.box'";
        let Some(project) = with_tiny_box(&single(settings)) else { return };
        project.shell(
            r#"cd ..; mkdir root; tar -C root -xpf root.tar; ln -s sbin/init root/init
             (cd root; find . | cpio --quiet -o -H newc) >initrd
             printf 'default a\nlabel a\nkernel kernel\nappend initrd=initrd console=ttyS0 quiet\n' >syslinux.cfg
             mkfs.vfat -C disk 65536; mcopy -i disk isopod/boxes/tiny/0/kernel initrd syslinux.cfg ::; syslinux disk
             qemu-img convert -f raw -O qcow2 disk box.img
             echo '{"provider": "libvirt", "format": "qcow2", "virtual_size": 1}' >metadata.json
             tar -cf bios.box box.img metadata.json"#,
        );
        project.ok(&["up"]);
        assert!(
            project
                .ok(&["ssh", "-c", "cat /proc/cmdline /vagrant/Vagrantfile"])
                .contains("BOOT_IMAGE")
        );
    }

    #[test]
    fn a_hung_boot_shows_the_console_and_a_cause() {
        let Some(project) = with_tiny_box(&single("c.vm.boot_timeout = 60")) else { return };
        project.shell("tar -cf ../empty.tar Vagrantfile; $ISOPOD devbox box build -f tiny ../empty.tar --size 8M --kernel ../isopod/boxes/tiny/0/kernel");
        let error = project.error(&["up"]);
        assert!(error.contains("no /sbin/init") && error.contains("Kernel panic"), "{error}");
    }

    #[test]
    fn the_docker_provider_runs_a_container() {
        let settings = "c.vm.provider('docker') { |d| d.build_dir = 'image'; d.cmd = %w[/busybox sleep 900]; d.env = { A: 'b' } }";
        let Some(project) = Project::new(&format!("Vagrant.configure('2') {{ |c| {settings} }}"))
            .isolated("devbox containers")
        else {
            return;
        };
        project.shell(
            "mkdir -p image/bin; cp $(command -v busybox) image/; ln -s /busybox image/bin/sh",
        );
        project.write("image/Dockerfile", "FROM scratch\nCOPY . /\n");
        let script = "trap '$ISOPOD system shutdown >&2' EXIT; v=\"$ISOPOD devbox\"; $v up >&2; $v ssh -c 'echo $A >/vagrant/out'
                      $v status | tail -1; $v destroy -f >&2; $ISOPOD ps -aq";
        assert!(project.shell(script).ends_with("running (docker)"));
        assert_eq!(fs::read_to_string(project.path("out")).unwrap(), "b\n");
    }
}
