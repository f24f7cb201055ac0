//! `rehearse`.

use crate::fixture::Project;

const KEYGEN: &str = "mkdir ~/.ssh; ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519";

#[test]
fn only_sound_input_writes_a_project() {
    let project = Project::new("# mine");
    let refuses = |flags: &[&str], expected: &str| {
        let message = project.error(&[&["rehearse", "--box=../empty.box"], flags].concat());
        assert!(message.contains(expected), "{flags:?}: {message}");
    };

    refuses(&[], "needs an empty directory");
    project.shell("grep -x '# mine' Vagrantfile; rm Vagrantfile");
    refuses(&[], "you have no SSH key");
    project.shell(KEYGEN);
    refuses(&["--ssh-key=../.ssh/id_ed25519"], "is no public key");
    refuses(&["-n0"], "from 1 to 10");
    refuses(&["-n11"], "from 1 to 10");
    refuses(&[], "cannot open ../empty.box");
    assert_eq!(project.shell("ls -A; touch ../empty.box"), "");

    // No machine boots from that box.
    refuses(&["-n2"], "box");
    refuses(&["-n3"], "has its machines already");
    assert_eq!(project.ok(&["status"]).matches("not created").count(), 2);
    project.shell("grep -F -f ~/.ssh/id_ed25519.pub machines.ign");
}

mod long {
    use super::*;

    /// OpenSSH ignores `$HOME`, so a wrapper names the test's files.
    const STORY: &str = r#"
        printf '#!/bin/sh\nexec /usr/bin/ssh -F none -i ~/.ssh/id_ed25519 -o UserKnownHostsFile=$HOME/known -o StrictHostKeyChecking=accept-new "$@"' |
            install /dev/stdin ../bin/ssh
        PATH=$HOME/bin:$PATH
        isopod devbox rehearse -n 2 --box ../host.box >../printed
        a=$(awk '$1 == "a" { print $2 }' ../printed) b=$(awk '$1 == "b" { print $2 }' ../printed)

        ssh $b git init --bare /var/lib/pushed
        ssh $a 'git init one && cd one && git -c user.name=a -c user.email=a@a.test commit --allow-empty -m one &&
            git push b:/var/lib/pushed HEAD'
        isopod site backups set --host $a --recovery-file ../recovery sftp:b:/var/lib/backups
        isopod backup --host $a

        isopod devbox fault power-off a
        isopod devbox rehearse
        isopod site show --host $a"#;

    #[test]
    fn an_ordinary_user_gets_servers_that_push_and_back_up() {
        let project = Project::new("");
        let system = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/os/host.yml");
        // The build needs apt's sources, which the machines' namespace cannot reach.
        project.shell(&format!(
            "{KEYGEN}; rm Vagrantfile; cd ..; strip -o program $ISOPOD
             ISOBOX_BIN={} ISOPOD_INIT_BIN={} $ISOPOD host build --version 1 --program program \\
                 --kernel linux-image-cloud-amd64 --box host.box {system} release",
            isopod_testkit::isobox().display(),
            isopod_testkit::init().display()
        ));

        let Some(project) = project.isolated("rehearsal") else { return };
        let printed = project.unprivileged().shell(STORY);
        assert!(printed.rsplit("ssh://").next().unwrap().contains("sftp:b:"), "{printed}");
    }
}
