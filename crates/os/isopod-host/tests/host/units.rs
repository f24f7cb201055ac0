//! The translation of systemd units.

use isopod_init_config::{Kind, Restart};
use isopod_systemd::{Entry, UnitDirectory, translate};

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
            "[Service]\nExecStart=\nExecStart=/bin/new %i \\\n# comment\n 100%%\nPrivateTmp=yes",
        ),
        ("var-a.mount", "[Mount]\nWhat=/dev/vdb\nWhere=/var/a\nOptions=ro,noatime"),
        ("jail.service", "[Service]\nExecStart=/a\nRootDirectory=/jail"),
        ("daily.timer", "[Timer]\nOnCalendar=daily"),
    ] {
        directory.entries.insert(name.into(), Entry::File(text.into()));
    }
    directory.entries.insert("masked.service".into(), Entry::Masked);
    let (units, notes) = translate(&directory);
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
            "daily.timer: .timer units are not supported; it does not run",
            "jail.service: RootDirectory=/jail cannot be honoured; the unit does not run",
            "web@one.service: PrivateTmp= is not supported and is ignored",
        ]
    );
}
