//! File systems of other machines: the kernel wants the server's address beside its name.

use std::ffi::OsStr;

use isobox_applet::{Error, Result};

/// The type that a source's form tells: `SERVER:/DIRECTORY`, `//SERVER/SHARE`.
pub(crate) fn kind(source: &OsStr) -> Option<&'static str> {
    let source = source.to_str()?;
    if source.starts_with("//") {
        return Some("cifs");
    }
    (source.contains(":/") && !source.starts_with('/')).then_some("nfs")
}

/// The option that holds the address, unless it is there or the type has none.
pub(crate) fn address_option(
    kind: &str,
    source: &OsStr,
    given: &[String],
) -> Result<Option<String>> {
    let option = match kind {
        "nfs" | "nfs4" => "addr",
        "cifs" | "smb3" => "ip",
        _ => return Ok(None),
    };
    if given.iter().any(|word| word.split('=').next() == Some(option)) {
        return Ok(None);
    }
    let source = source.to_string_lossy();
    let host = match source.strip_prefix("//") {
        Some(rest) => rest.split('/').next(),
        None => source.rsplit_once(":/").map(|(host, _)| host),
    };
    let host = host.ok_or_else(|| {
        Error::message(format!("{source}: expected SERVER:/DIRECTORY or //SERVER/SHARE"))
    })?;
    let host = host.trim_matches(['[', ']']);
    let address = address_of(host).ok_or_else(|| {
        let hint = "use its IP address, or add it to /etc/hosts";
        Error::message(format!("{host}: unknown host; {hint}"))
    })?;
    Ok(Some(format!("{option}={address}")))
}

/// An address as it is, or that of a name in `/etc/hosts`: when file systems are mounted there may
/// be nobody yet who answers questions about names.
fn address_of(host: &str) -> Option<String> {
    if host.parse::<std::net::IpAddr>().is_ok() {
        return Some(host.to_owned());
    }
    let hosts = std::fs::read_to_string("/etc/hosts").unwrap_or_default();
    let address = |line: &str| {
        let mut words = line.split('#').next()?.split_ascii_whitespace();
        let address = words.next()?;
        words.any(|name| name == host).then(|| address.to_owned())
    };
    hosts.lines().find_map(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sources_tell_their_type_and_server() {
        for (source, kind_expected, option) in [
            ("127.0.0.1:/srv", Some("nfs"), Some("addr=127.0.0.1")),
            ("[::1]:/srv", Some("nfs"), Some("addr=::1")),
            ("//127.0.0.1/share", Some("cifs"), Some("ip=127.0.0.1")),
            ("/dev/sda:/x", None, None),
        ] {
            let source = OsStr::new(source);
            assert_eq!(kind(source), kind_expected);
            let found = address_option(kind(source).unwrap_or("ext4"), source, &[]).unwrap();
            assert_eq!(found.as_deref(), option);
        }
        assert!(address_option("nfs", OsStr::new("x"), &[]).is_err());
        assert!(
            address_option("nfs", OsStr::new("x"), &["addr=1.2.3.4".into()]).unwrap().is_none()
        );
    }
}
