//! The translation of Quadlet files.

use isopod_init_config::extended::{NotifyAccess, UnitFile};
use isopod_systemd::translate;

use crate::units::directory;

const OTHERS: [(&str, &str); 7] = [
    ("app.pod", "[Pod]\nPublishPort=80:80"),
    ("big.pod", "[Pod]\nServiceName=large\nShmSize=1g"),
    ("docker.service", "[Service]\nExecStart=/a"),
    ("base.image", "[Image]\nImage=example.org/base:1"),
    ("rows.volume", "[Volume]\nVolumeName=rows\nDevice=tmpfs\nType=tmpfs"),
    ("shop.network", "[Network]\nSubnet=10.1.0.0/24\nInternal=true\nOptions=mtu=1400\nLabel=a=b"),
    ("vpn.container", "[Container]\nImage=vpn"),
];

/// Translates a container with more lines. Returns it, or the reason why it does not run.
fn container(lines: &str) -> Result<UnitFile, String> {
    let text = format!("[Container]\nImage=web\n{lines}");
    let files = [&OTHERS[..], &[("web.container", &text)]].concat();
    let (units, notes) = translate(&directory(&files));
    units.into_iter().find(|unit| unit.name == "web.service").ok_or_else(|| notes[0].to_string())
}

#[test]
fn networks_volumes_and_images_become_services() {
    let (units, notes) = translate(&directory(&OTHERS));
    let commands = units.iter().filter(|unit| unit.remain_after_exit);
    let commands =
        commands.map(|unit| format!("{}: {}", unit.name, unit.start[0].args[1..].join(" ")));

    assert_eq!(notes, []);
    assert_eq!(
        Vec::from_iter(commands),
        [
            "base-image.service: pull example.org/base:1",
            "rows-volume.service: host podman -- volume create --ignore --opt=device=tmpfs --opt=type=tmpfs rows",
            "shop-network.service: host podman -- network create --ignore --subnet=10.1.0.0/24 --internal \
             --opt=com.docker.network.driver.mtu=1400 --label=a=b systemd-shop",
        ]
    );
}

#[test]
fn a_container_requires_the_files_that_it_names() {
    for (line, ending, required) in [
        ("Network=shop.network", "--network=systemd-shop web", "shop-network"),
        ("Network=shop.network:alias=a", "--network=name=systemd-shop,alias=a web", "shop-network"),
        ("Network=vpn.container", "--network=container:systemd-vpn web", "vpn"),
        ("Volume=rows.volume:/data:Z", "--volume=rows:/data:Z web", "rows-volume"),
        ("Mount=type=volume,src=rows.volume,dst=/a", "source=rows,dst=/a web", "rows-volume"),
        ("Pod=app.pod", "--network=container:systemd-app-infra web", "app-pod"),
        ("Pod=big.pod", "--network=container:systemd-big-infra --shm-size=1g web", "large"),
        ("[Unit]\nRequires=big.pod\nAfter=big.pod", "systemd-web web", "large"),
        ("UserNS=keep-id:uid=7", "systemd-web --user=7:0 web", "docker"),
        ("UserNS=keep-id\nUser=5", "systemd-web --user=5 web", "docker"),
        ("Volume=./a:/a:idmap,ro", "--volume=/etc/containers/systemd/./a:/a:ro web", "docker"),
        ("HealthStartupCmd=true\nExec=%s", "systemd-web web /bin/sh", "docker"),
        ("Image=base.image", "systemd-web example.org/base:1", "base-image"),
        ("Volume=/srv/rows.volume:/a", "--volume=/srv/rows.volume:/a web", "docker"),
        (
            "Secret=key,type=env",
            "podman -- run --rm --name systemd-web --secret=key,type=env web",
            "docker",
        ),
        ("Mask=/proc/kcore:/sys/firmware", "systemd-web web", "docker"),
        (r#"Entrypoint=["/bin/sh","-c"]"#, "--entrypoint=/bin/sh web -c", "docker"),
        ("Retry=2", "podman -- run --rm --name systemd-web --retry=2 web", "docker"),
        ("Ulimit=host", "podman -- run --rm --name systemd-web --ulimit=host web", "docker"),
        (
            "ReadOnly=true\nTmpfs=/tmp",
            "--tmpfs=/run:exec,tmpcopyup --tmpfs=/var/tmp:exec,tmpcopyup web",
            "docker",
        ),
        ("Tmpfs=/a:noexec,notmpcopyup", "--tmpfs=/a:noexec web", "docker"),
        (
            "Mount=type=tmpfs,dst=/etc,tmpfs-size=1M",
            "--tmpfs=/etc:size=1M,exec,tmpcopyup web",
            "docker",
        ),
    ] {
        let unit = container(line).expect(line);
        let command = unit.start[0].args.join(" ");
        let required = format!("{required}.service");

        assert!(command.ends_with(ending), "{command}");
        assert!(unit.requires.contains(&required) && unit.after.contains(&required), "{line}");
    }
}

#[test]
fn a_container_is_ready_when_it_says_so_or_is_healthy() {
    let notifying = container("Notify=true").expect("runs");
    assert_eq!(notifying.extensions.notify, Some(NotifyAccess::All));
    assert!(notifying.start[0].args.iter().any(|it| it.starts_with("--volume=${NOTIFY_SOCKET}:")));

    let healthy = container("Notify=healthy").expect("runs");
    assert_eq!(healthy.start_post[0].args[4..], ["wait", "--condition=healthy", "systemd-web"]);
    assert_eq!(container("Notify=false").expect("runs").start_post, []);
}

#[test]
fn a_drop_in_for_a_prefix_applies_to_all_its_files() {
    let (units, notes) = translate(&directory(&[
        ("docker.service", "[Service]\nExecStart=/a"),
        ("shop-.container.d/a.conf", "[Container]\nImage=shared"),
        ("shop-web.container", "[Container]\nImage=own"),
    ]));

    assert_eq!(notes, []);
    assert!(units[1].start[0].args.join(" ").ends_with("systemd-shop-web shared"));
}

#[test]
fn cgroup_settings_follow_the_start() {
    let unit = container("PodmanArgs=--cgroup-conf=memory.high=9 --init --cgroup-conf pids.max=7");
    let unit = unit.expect("runs");

    assert!(unit.start[0].args.join(" ").ends_with("systemd-web --init web"));
    assert_eq!(
        unit.start_post[0].args[4..],
        ["update", "--cgroup-conf=memory.high=9", "--cgroup-conf=pids.max=7", "systemd-web"]
    );
}

#[test]
fn a_container_does_not_run_without_what_it_asks_for() {
    for line in [
        "Volume=absent.volume:/data",
        "Volume=rows.volume:/data:U",
        "Network=shop.network:interface_name=a",
        "Network=pasta",
        "Image=app.build",
        "Notify=perhaps",
        "UserNS=auto",
        "Mask=/proc/kcore:/etc/secret",
        "Mask=/proc/kcore\nPodmanArgs=--privileged",
        "UserNS=keep-id:size=9",
        "Volume=a:/a:idmap=uids=0-1-10",
        "Pod=absent.pod",
        "Pod=app.pod\nPublishPort=81:81",
    ] {
        assert!(container(line).is_err_and(|why| why.ends_with("does not run")), "{line}");
    }
}
