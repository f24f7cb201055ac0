//! The translation of systemd units.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;

use anyhow::Result;
use isopod_init_config::extended::{Access, Check, NotifyAccess, UnitFile};
use isopod_init_config::socket::{Address, SocketKind, SocketUnit};
use isopod_init_config::{Kind, Restart};
use isopod_systemd::{Entry, UnitDirectory, translate};
use isopod_testkit::{Limited, ProcessGuard};

use crate::Scratch;

pub(crate) fn directory(files: &[(&str, &str)]) -> UnitDirectory {
    let entries = files.iter().map(|(name, text)| ((*name).into(), Entry::File((*text).into())));
    UnitDirectory { entries: entries.collect(), ..UnitDirectory::default() }
}

/// Translates a service with more lines. Returns it, or the reason why it does not run.
fn service(lines: &str) -> Result<UnitFile, String> {
    let text = format!("[Service]\nExecStart=/a\n{lines}");
    let (mut units, notes) = translate(&directory(&[("a.service", &text)]));
    units.pop().ok_or_else(|| notes[0].to_string())
}

#[test]
fn templates_dropins_mounts_and_ordering_are_translated() {
    let service = r#"
[Unit]
After=network-online.target docker.socket
Requires=systemd-fsck@dev-vdb.service
[Service]
Environment="A=b c" D=e
ExecStartPre=-/bin/rm 'x y' ; +/bin/true
ExecStart=/bin/old
Restart=always
RestartSec=1min 5s
[Install]
WantedBy=multi-user.target
"#;
    let mut directory =
        UnitDirectory { presets: "enable web@.service one\n".into(), ..Default::default() };
    for (name, text) in [
        ("web@.service", service),
        (
            "web@one.service.d/a.conf",
            "[Service]\nExecStart=\nExecStart=/bin/new %i \\\n# comment\n 100%%\nLockPersonality=yes",
        ),
        ("var-a.mount", "[Mount]\nWhat=/dev/vdb\nWhere=/var/a\nOptions=ro,noatime"),
        ("jail.service", "[Service]\nExecStart=/a\nRootDirectory=/jail"),
        ("web.path", "[Path]\nPathExists=/a"),
    ] {
        directory.entries.insert(name.into(), Entry::File(text.into()));
    }
    directory.entries.insert("masked.service".into(), Entry::Masked);
    let (units, notes) = translate(&directory);
    let units = Vec::from_iter(units.into_iter().map(|file| file.unit));
    let [mount, web] = &units[..] else { panic!("{units:?}") };
    assert_eq!((mount.kind, mount.enabled), (Kind::Mount, false));
    assert_eq!((web.enabled, web.restart, web.restart_delay_ms), (true, Restart::Always, 65_000));
    assert_eq!(web.start[0].args, ["/bin/new", "one", "100%"]);
    assert_eq!(web.start_pre[0].args, ["/bin/rm", "x y"]);
    assert!(web.start_pre[0].ignore_failure && web.start_pre[1].privileged);
    assert_eq!(web.environment["A"], "b c");
    assert_eq!(web.after, ["docker.service", "network", "var-a.mount"]);
    assert!(web.requires.is_empty());
    assert_eq!(
        notes.iter().map(ToString::to_string).collect::<Vec<_>>(),
        [
            "jail.service: RootDirectory=/jail cannot be honoured; the unit does not run",
            "web.path: .path units are not supported; it does not run",
            "web@one.service: LockPersonality= is not supported and is ignored",
        ]
    );
}

#[test]
fn a_guard_that_is_not_understood_keeps_the_unit_from_running() {
    for lines in [
        "[Unit]\nConditionACPower=true",
        "[Unit]\nAssertPathIsEncrypted=/a",
        "[Unit]\nConditionFirstBoot=perhaps",
        "[Unit]\nConditionPathExists=relative",
        "[Unit]\nConditionPathExists=/%b",
        "[Unit]\nConditionMemory=>lots",
        "ExecCondition=/bin/test 'open",
        "DynamicUser=yes",
        "IPAddressDeny=any",
        "ProtectSystem=very",
        "CapabilityBoundingSet=CAP_FLY",
    ] {
        assert!(service(lines).is_err_and(|why| why.ends_with("does not run")), "{lines}");
    }
}

#[test]
fn guards_and_sandboxes_are_translated() {
    let unit = service(
        "ExecCondition=/bin/test -e /b\nProtectSystem=strict\nStateDirectory=a\nPrivateTmp=yes\n\
         PrivateTmp=no\nCapabilityBoundingSet=CAP_CHOWN CAP_KILL\nCapabilityBoundingSet=~CAP_KILL\n\
         LimitNOFILE=1K:infinity\n[Unit]\nConditionVirtualization=!vm\nAssertPathExists=/c\n\
         AssertPathExists=\nAssertCPUs=>2",
    );
    let extensions = unit.expect("runs").extensions;

    assert_eq!(extensions.exec_conditions[0].args, ["/bin/test", "-e", "/b"]);
    assert_eq!(extensions.conditions, [Check::Not(Check::Virtualization("vm".into()).into())]);
    assert_eq!(extensions.assertions, [Check::CpusAtLeast(3)]);
    let limit = &extensions.process.limits[0];
    assert_eq!((limit.soft, limit.hard), (Some(1024), None));
    let sandbox = extensions.sandbox;
    assert_eq!((sandbox.private_tmp, sandbox.dropped_capabilities), (false, !1));
    assert!(sandbox.paths.contains(&("-/".into(), Access::ReadOnly)));
    assert!(sandbox.paths.contains(&("-/var/lib/a".into(), Access::ReadWrite)));
}

#[test]
fn a_service_can_report_that_it_is_ready() {
    let notify = |lines| service(lines).expect("runs").extensions.notify;
    assert_eq!(notify("Type=notify"), Some(NotifyAccess::Main));
    assert_eq!(notify("Type=notify\nNotifyAccess=all"), Some(NotifyAccess::All));
    assert_eq!(notify("NotifyAccess=all"), None);

    // `docker run` sends no message, so waiting for one would fail the unit.
    let quadlet = [("a.container", "[Container]\nImage=a\n[Service]\nType=notify")];
    assert_eq!(translate(&directory(&quadlet)).0[0].extensions.notify, None);
}

#[test]
fn services_wait_for_the_firewall_only_if_it_is_enabled() {
    let mut directory = directory(&[
        ("a.service", "[Service]\nExecStart=/a"),
        ("docker.service", "[Service]\nExecStart=/a"),
        ("nftables.service", include_str!("../../src/units/nftables.service")),
    ]);
    let (units, _) = translate(&directory);
    assert!(units[0].after.is_empty() && units[1].requires.is_empty() && !units[2].enabled);

    directory.presets = "enable nftables.service".into();
    let (units, _) = translate(&directory);
    assert_eq!(units[0].after, ["nftables.service"]);
    assert_eq!(units[1].requires, ["nftables.service"]);
}

#[test]
fn a_required_mount_holds_back_all_services_but_the_ways_in() {
    let held = |mount: &str| {
        let service = "[Service]\nExecStart=/a";
        let mut directory = directory(&[
            ("a.mount", &format!("[Mount]\nWhat=/dev/vdb\nWhere=/var/mnt/a\n{mount}")),
            ("db.service", service),
            ("docker.service", service),
            ("early.service", &format!("{service}\n[Unit]\nDefaultDependencies=no")),
            ("nas.service", &format!("{service}\n[Unit]\nRequires=remote-fs.target")),
            ("sshd.service", service),
        ]);
        directory.presets = "enable a.mount".into();
        let mount = "a.mount".to_owned();
        let units = translate(&directory).0.into_iter();
        let held = units.filter(|it| it.requires.contains(&mount) && it.after.contains(&mount));
        held.map(|unit| unit.name.replace(".service", "")).collect::<Vec<_>>().join(" ")
    };

    for (mount, expected) in [
        ("[Install]\nRequiredBy=local-fs.target", "db docker nas"),
        ("[Install]\nRequiredBy=local-fs.target\n[Unit]\nAfter=db.service", "docker nas"),
        ("Options=nofail\n[Install]\nRequiredBy=local-fs.target", ""),
        ("[Install]\nWantedBy=local-fs.target", ""),
        ("[Install]\nRequiredBy=remote-fs.target", "nas"),
        ("Where=/var/lib/isopod/volumes\n[Install]\nWantedBy=multi-user.target", "docker"),
    ] {
        assert_eq!(held(mount), expected, "{mount}");
    }
}

#[test]
fn containers_start_after_the_images_are_loaded() {
    let quadlet = "[Container]\nImage=web\nExec=sh -c 'echo a'\nEnvironment=A=1 \"B=2 3\"\n\
        PublishPort=80:80\n[Install]\nWantedBy=multi-user.target";
    let (units, notes) = translate(&directory(&[
        ("app.container", quadlet),
        ("docker.service", "[Service]\nExecStart=/a"),
        ("isopod-images.service", "[Unit]\nAfter=docker.service\n[Service]\nExecStart=/a"),
        ("other.container", "[Container]\nImage=web\nRootfs=a"),
    ]));

    let [app, _, images] = &units[..] else { panic!("{units:?}") };
    assert!(app.enabled);
    assert_eq!(
        app.start[0].args.join("|"),
        "/usr/bin/docker|run|--rm|--name|systemd-app|--env=A=1|--env=B=2 3|--publish=80:80|web|sh|-c|echo a"
    );
    assert_eq!(app.after, ["docker.service", "network", "isopod-images.service"]);
    assert_eq!(images.after, ["docker.service"]);
    assert!(notes[0].to_string().starts_with("other.service: Rootfs=a cannot"), "{notes:?}");
}

#[test]
fn a_socket_is_bound_as_written_or_not_at_all() -> Result<()> {
    let translate = |lines: &str| {
        let socket = format!("[Socket]\nListenStream=1\n{lines}");
        let files = [("a.service", "[Service]\nExecStart=/a"), ("a.socket", &socket)];
        translate(&directory(&files))
    };

    let (units, notes) =
        translate("ListenStream=\nListenStream=[::1]:80\nListenDatagram=%t/a\nSocketMode=0660");
    let socket: SocketUnit = serde_json::from_str(&units[1].start[0].args[2])?;
    assert_eq!(notes, []);
    assert_eq!(units[1].before, ["a.service"]);
    assert_eq!((socket.service.as_str(), socket.mode), ("a.service", Some(0o660)));
    assert_eq!(
        socket.listen,
        [
            (SocketKind::Stream, Address::Inet("[::1]:80".parse()?)),
            (SocketKind::Datagram, Address::Path("/run/a".into()))
        ]
    );

    for lines in [
        "Accept=yes",
        "BindToDevice=eth0",
        "IPAddressDeny=any",
        "ListenFIFO=/a",
        "ListenStream=",
        "ListenStream=localhost:80",
        "Service=docker.service",
        "SocketMode=rw",
    ] {
        let (units, notes) = translate(lines);
        assert!(units.len() == 1 && notes[0].message.ends_with("does not run"), "{lines}");
    }
    Ok(())
}

#[test]
fn a_persistent_timer_makes_up_for_a_missed_event() -> Result<()> {
    let timer = "[Timer]\nOnCalendar=2020-01-01\nPersistent=true";
    let files = [("job.service", "[Service]\nExecStart=/a"), ("job.timer", timer)];
    let (units, notes) = translate(&directory(&files));
    assert_eq!(notes, []);

    let scratch = Scratch::new()?;
    let stamp = "root/var/lib/isopod-host/timers/job.timer";
    scratch.write(stamp, "")?;
    std::fs::File::open(scratch.path(stamp))?.set_modified(std::time::UNIX_EPOCH)?;
    std::fs::create_dir_all(scratch.path("root/run/isopod"))?;
    let init = UnixListener::bind(scratch.path("root/run/isopod/init.sock"))?;
    init.set_nonblocking(true)?;
    let mut command = scratch.command("host timer --root root");
    let _timer = ProcessGuard::spawn(command.args(&units[1].start[0].args[3..]))?;

    let mut request = String::new();
    Limited::seconds(120).until("the timer's request", || {
        let Ok((mut stream, _)) = init.accept() else { return false };
        BufReader::new(&stream).read_line(&mut request).is_ok()
            && stream.write_all(b"\"done\"\n").is_ok()
    })?;
    assert_eq!(request, "{\"start\":\"job.service\"}\n");
    assert_ne!(scratch.path(stamp).metadata()?.modified()?, std::time::UNIX_EPOCH);
    Ok(())
}

#[test]
fn tmpfiles_creates_what_is_missing_and_keeps_what_exists() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("root/kept", "old")?;
    scratch.write("root/usr/lib/tmpfiles.d/a.conf", "d /hidden")?;
    scratch.write(
        "root/etc/tmpfiles.d/a.conf",
        "# a comment\nd /run/a/b 0750\nf /kept - - - - new\nf /made 0600 - - - two words\n\
         L /link - - - - made\nw /absent - - - - x\nR /kept\nd /orphan - nobody",
    )?;

    let output = scratch.output("host tmpfiles --root root")?;
    let warnings = String::from_utf8(output.stderr)?;

    assert!(warnings.contains("R /kept") && warnings.contains("nobody is not in"), "{warnings}");
    assert_eq!(scratch.path("root/run/a/b").metadata()?.permissions().mode(), 0o40_750);
    assert_eq!(
        (scratch.read("root/kept")?, scratch.read("root/link")?),
        ("old".into(), "two words".into())
    );
    assert!(
        ["hidden", "absent", "orphan"].iter().all(|name| !scratch.path("root").join(name).exists())
    );
    Ok(())
}
