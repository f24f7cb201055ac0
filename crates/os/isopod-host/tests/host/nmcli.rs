//! `nmcli` and `hostnamectl`, on a root below a directory.

use anyhow::Result;

use crate::Scratch;

const KEYFILES: &str = "root/etc/NetworkManager/system-connections";

#[test]
fn a_device_without_a_file_has_a_connection_that_can_be_changed() -> Result<()> {
    let scratch = Scratch::new()?;
    for (device, source) in [("eth0", ""), ("eth1", "/etc/systemd/network/a.network"), ("eth2", "")]
    {
        scratch.write(&format!("root/run/isopod/network-devices/{device}"), source)?;
        scratch.write(&format!("root/sys/class/net/{device}/device"), "")?;
    }

    let output = scratch.script(
        r#"nmcli() { isopod host nmcli --root root -- "$@"; }
        nmcli --get-value name connection | while read -r name; do
            nmcli connection modify "$name" ipv6.method disabled
        done
        nmcli -t -f NAME,TYPE,DEVICE con show
        nmcli con up absent 2>/dev/null; echo $?"#,
    )?;

    assert_eq!(
        output,
        "Wired connection 1:802-3-ethernet:eth0\nWired connection 2:802-3-ethernet:eth2\n10\n"
    );
    let keyfile = scratch.read(&format!("{KEYFILES}/Wired connection 2.nmconnection"))?;
    assert!(
        keyfile.contains("interface-name=eth2\n") && keyfile.contains("[ipv6]\nmethod=disabled\n")
    );
    Ok(())
}

#[test]
fn lists_change_by_item_and_what_the_host_would_ignore_is_refused() -> Result<()> {
    let scratch = Scratch::new()?;
    let path = format!("{KEYFILES}/lan.nmconnection");
    scratch
        .write(&path, "[ipv4]\nmethod=manual\naddress1=192.0.2.5/24,192.0.2.1\ndns=192.0.2.2;")?;
    let modify = |settings| format!("host nmcli --root root -- con mod lan {settings}");

    scratch.run(&modify("ipv4.addresses 192.0.2.6/24 +ipv4.dns 192.0.2.3 -ipv4.dns 192.0.2.2"))?;
    scratch.refuses(&modify("ipv4.dhcp-timeout 5"), "is not supported")?;
    scratch.refuses(&modify("ipv4.gateway nowhere"), "is not an IP address")?;

    assert_eq!(
        scratch.read(&path)?,
        "[ipv4]\nmethod=manual\ngateway=192.0.2.1\naddress1=192.0.2.6/24\ndns=192.0.2.3;\n\n"
    );
    Ok(())
}

#[test]
fn hostnamectl_keeps_a_valid_name() -> Result<()> {
    let scratch = Scratch::new()?;
    scratch.run("host hostnamectl --root root set-hostname web1.example.com")?;
    scratch.refuses("host hostnamectl --root root hostname a..b", "is not a host name")?;

    assert_eq!(scratch.run("host hostnamectl --root root --static")?, "web1.example.com\n");
    Ok(())
}
