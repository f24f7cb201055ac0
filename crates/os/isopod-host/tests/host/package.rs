//! The scripts of the Debian package, whose units the host OS shares, against a stand-in for systemd.

use anyhow::Result;

use crate::Scratch;

/// Moves the scripts' paths into the scratch directory. A unit is enabled if `enabled` has its name.
const MACHINE: &str = r#"
mkdir bin enabled systemd; export PATH=$PWD/bin:$PATH
sed -i "s,/var/lib/isopod,$PWD/data,g; s,/usr/bin/isopod,$PWD/bin/program,g; s,/run/systemd/system,$PWD/systemd,g" prerm postinst
cat >bin/systemctl <<'END'
#!/bin/sh
[ "$1" != --quiet ] || shift
case $1 in enable) touch "enabled/$2" ;; is-enabled) test -e "enabled/$2" ;; is-active) false ;; start) echo "start $2" ;; esac
END
printf '#!/bin/sh\n[ "$1" != uninstall ] || rm -f enabled/*\n' >bin/program; echo '#!/bin/sh' >bin/getent
chmod +x bin/*; ln -s systemctl bin/deb-systemd-invoke
reinstall() { sh prerm remove && sh postinst configure && ls enabled | xargs; }
"#;

#[test]
fn a_new_installation_restores_the_backup_timer() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.write("prerm", include_str!("../../../../../packaging/deb/prerm"))?;
    scratch.write("postinst", include_str!("../../../../../packaging/deb/postinst"))?;

    let script = "touch enabled/isopod-backup.timer; reinstall; rm enabled/*.timer; reinstall";
    let expected = "start isopod.service\nstart isopod-backup.timer\n\
        isopod-backup.timer isopod.service\nstart isopod.service\nisopod.service\n";
    assert_eq!(scratch.script(&format!("{MACHINE}{script}"))?, expected);
    Ok(())
}
