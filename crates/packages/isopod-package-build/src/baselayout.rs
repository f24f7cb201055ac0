//! The directories, accounts and configuration of `isopod/base`. Paths and ids are Alpine's,
//! because its packages and the Dockerfiles written for it rely on them.

use isopod_apk_format::v2::root_entry;
use isopod_archive::{Entry, Kind};

use crate::tree::Tree;

const NOLOGIN: &str = "/sbin/nologin";
const SHADOW_GID: u32 = 42;

const DIRECTORIES: &str = "bin etc/apk/keys etc/apk/protected_paths.d etc/crontabs etc/modprobe.d \
    etc/modules-load.d etc/network/if-down.d etc/network/if-post-down.d etc/network/if-post-up.d \
    etc/network/if-pre-down.d etc/network/if-pre-up.d etc/network/if-up.d etc/opt \
    etc/periodic/15min etc/periodic/daily etc/periodic/hourly etc/periodic/monthly \
    etc/periodic/weekly etc/profile.d etc/sysctl.d home lib media/cdrom media/floppy media/usb \
    mnt opt run/lock sbin srv usr/bin usr/lib usr/local/bin usr/local/lib usr/local/share \
    usr/sbin usr/share/man usr/share/misc var/cache/misc var/lib/misc var/local var/log var/mail \
    var/opt var/spool/cron";

const SPECIAL_DIRECTORIES: [(&str, u32); 4] =
    [("root", 0o700), ("tmp", 0o1777), ("var/empty", 0o555), ("var/tmp", 0o1777)];

const LINKS: [(&str, &str); 5] = [
    ("etc/mtab", "../proc/mounts"),
    ("var/lock", "../run/lock"),
    ("var/run", "../run"),
    ("var/spool/cron/crontabs", "../../../etc/crontabs"),
    ("var/spool/mail", "../mail"),
];

/// Name, uid, gid, home and shell.
const USERS: &[(&str, u32, u32, &str, &str)] = &[
    ("root", 0, 0, "/root", "/bin/sh"),
    ("bin", 1, 1, "/bin", NOLOGIN),
    ("daemon", 2, 2, "/sbin", NOLOGIN),
    ("lp", 4, 7, "/var/spool/lpd", NOLOGIN),
    ("sync", 5, 0, "/sbin", "/bin/sync"),
    ("shutdown", 6, 0, "/sbin", "/sbin/shutdown"),
    ("halt", 7, 0, "/sbin", "/sbin/halt"),
    ("mail", 8, 12, "/var/mail", NOLOGIN),
    ("news", 9, 13, "/usr/lib/news", NOLOGIN),
    ("uucp", 10, 14, "/var/spool/uucppublic", NOLOGIN),
    ("cron", 16, 16, "/var/spool/cron", NOLOGIN),
    ("ftp", 21, 21, "/var/lib/ftp", NOLOGIN),
    ("sshd", 22, 22, "/dev/null", NOLOGIN),
    ("games", 35, 35, "/usr/games", NOLOGIN),
    ("ntp", 123, 123, "/var/empty", NOLOGIN),
    ("guest", 405, 100, "/dev/null", NOLOGIN),
    ("nobody", 65534, 65534, "/", NOLOGIN),
];

/// Name, gid and members.
const GROUPS: &[(&str, u32, &str)] = &[
    ("root", 0, "root"),
    ("bin", 1, "root,bin,daemon"),
    ("daemon", 2, "root,bin,daemon"),
    ("sys", 3, "root,bin"),
    ("adm", 4, "root,daemon"),
    ("tty", 5, ""),
    ("disk", 6, "root"),
    ("lp", 7, "lp"),
    ("kmem", 9, ""),
    ("wheel", 10, "root"),
    ("floppy", 11, "root"),
    ("mail", 12, "mail"),
    ("news", 13, "news"),
    ("uucp", 14, "uucp"),
    ("cron", 16, "cron"),
    ("audio", 18, ""),
    ("cdrom", 19, ""),
    ("dialout", 20, "root"),
    ("ftp", 21, ""),
    ("sshd", 22, ""),
    ("input", 23, ""),
    ("tape", 26, "root"),
    ("video", 27, "root"),
    ("netdev", 28, ""),
    ("kvm", 34, "kvm"),
    ("games", 35, ""),
    ("shadow", 42, ""),
    ("www-data", 82, ""),
    ("users", 100, "games"),
    ("ntp", 123, ""),
    ("abuild", 300, ""),
    ("utmp", 406, ""),
    ("ping", 999, ""),
    ("nogroup", 65533, ""),
    ("nobody", 65534, ""),
];

const PROFILE: &str = r#"export PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
export PAGER=less
PS1='\h:\w\$ '
umask 022

for script in /etc/profile.d/*.sh; do
	[ ! -r "$script" ] || . "$script"
done
unset script
"#;

const LOCALE: &str = r#": "${CHARSET:=UTF-8}" "${LANG:=C.UTF-8}" "${LC_COLLATE:=C}"
export CHARSET LANG LC_COLLATE
"#;

const ROOT_CRONTAB: &str = "\
*/15 * * * * run-parts /etc/periodic/15min
0 * * * * run-parts /etc/periodic/hourly
0 2 * * * run-parts /etc/periodic/daily
0 3 * * 6 run-parts /etc/periodic/weekly
0 5 1 * * run-parts /etc/periodic/monthly
";

const FILES: [(&str, &str); 11] = [
    ("etc/fstab", ""),
    ("etc/hostname", "localhost\n"),
    (
        "etc/hosts",
        "127.0.0.1\tlocalhost localhost.localdomain\n::1\tlocalhost localhost.localdomain\n",
    ),
    ("etc/motd", ""),
    ("etc/nsswitch.conf", "passwd: files\ngroup: files\nshadow: files\nhosts: files dns\n"),
    ("etc/profile", PROFILE),
    ("etc/profile.d/20locale.sh", LOCALE),
    ("etc/protocols", include_str!("baselayout/protocols")),
    ("etc/services", include_str!("baselayout/services")),
    ("etc/shells", "/bin/sh\n/bin/ash\n"),
    ("etc/sysctl.conf", ""),
];

/// Returns the files of the package `isopod-baselayout`, for a release of Alpine or for none.
pub(crate) fn tree(alpine_release: Option<&str>) -> Result<Tree, String> {
    let mut tree = Tree::default();
    DIRECTORIES.split_whitespace().try_for_each(|path| tree.directory(path, 0o755))?;
    SPECIAL_DIRECTORIES.iter().try_for_each(|(path, mode)| tree.directory(path, *mode))?;
    LINKS.iter().try_for_each(|(path, target)| tree.symlink(path, target))?;
    FILES.iter().try_for_each(|(path, text)| tree.write(path, 0o644, *text))?;
    tree.write("etc/crontabs/root", 0o600, ROOT_CRONTAB)?;
    add_accounts(&mut tree)?;
    add_release(&mut tree, alpine_release)?;
    Ok(tree)
}

/// Scanners choose their advisories by these files: Grype by `ID_LIKE` and `VERSION_ID`, and Trivy
/// by `alpine-release`.
fn add_release(tree: &mut Tree, alpine_release: Option<&str>) -> Result<(), String> {
    let own = crate::base::own_version();
    let version = alpine_release.unwrap_or(env!("CARGO_PKG_VERSION"));
    let os_release = format!(
        "NAME=isopod\nID=isopod\nID_LIKE=alpine\nVERSION_ID={version}\nIMAGE_VERSION={own}\n\
         PRETTY_NAME=\"isopod base\"\n"
    );
    tree.write("etc/os-release", 0o644, os_release)?;
    alpine_release
        .map_or(Ok(()), |release| tree.write("etc/alpine-release", 0o644, format!("{release}\n")))
}

fn add_accounts(tree: &mut Tree) -> Result<(), String> {
    let mut passwd = String::new();
    let mut shadow = String::new();
    for (name, uid, gid, home, shell) in USERS {
        passwd += &format!("{name}:x:{uid}:{gid}:{name}:{home}:{shell}\n");
        shadow += &format!("{name}:{}::0:::::\n", if *uid == 0 { "*" } else { "!" });
    }
    let groups = GROUPS.iter().map(|(name, gid, members)| format!("{name}:x:{gid}:{members}\n"));

    tree.write("etc/passwd", 0o644, passwd)?;
    tree.write("etc/group", 0o644, groups.collect::<String>())?;
    let entry = root_entry("etc/shadow", Kind::File, 0o640);
    tree.insert(Entry { gid: SHADOW_GID, gname: b"shadow".to_vec(), ..entry }, shadow.into())
}
