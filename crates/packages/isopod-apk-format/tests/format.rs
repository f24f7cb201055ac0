//! The text formats by table, and both package formats by round trip and by damage.

use std::cmp::Ordering;

use isopod_apk_format::adb::Compression;
use isopod_apk_format::repositories::Parser;
use isopod_apk_format::*;
use isopod_tar::{Entry, Kind};

#[test]
fn versions_are_ordered() {
    let ascending = "0.9 1 1.0_alpha_pre 1.0_alpha 1.0_alpha2 1.0_beta 1.0_pre9 1.0_pre10 1.0_rc1 1.0 1.0-r0 1.0-r2 \
        1.0-r10 1.0~a1 1.0~b0 1.0_cvs 1.0_svn 1.0_git1 1.0_hg 1.0_p 1.0_p1 1.0a 1.0b_rc 1.0b 1.0.0 1.0.1 1.001 1.01 \
        1.1 1.9 1.10 2 18446744073709551616 18446744073709551617";
    let versions: Vec<_> = ascending.split_whitespace().collect();
    for (i, a) in versions.iter().enumerate() {
        assert!(version::is_valid(a), "{a}");
        for (j, b) in versions.iter().enumerate() {
            assert_eq!(version::compare(a, b), i.cmp(&j), "{a} {b}");
        }
    }
    for invalid in [
        "", "v1", "1.", "1..2", "1ab", "1a2", "1_", "1_final", "1-2", "1-r", "1-r1a", "1~",
        "1~xyz", "1 ",
    ] {
        assert!(!version::is_valid(invalid), "{invalid}");
    }
    assert_eq!(version::compare_prefix("1.26.3-r1", "1.26"), Ordering::Equal);
}

#[test]
fn dependencies_match() {
    for (text, accepted, rejected) in [
        ("a=1.2", "1.2", "1.2-r1"),
        ("a>=1.2", "1.2", "1.2_rc1"),
        ("a<2", "2_beta", "2"),
        ("a~1.2", "1.2.9", "1.20"),
        ("a>~1.2", "1.2_pre1", "1.1.9"),
        ("!a@edge<~1.2", "1.2.7", "1.3"),
        ("a>0", "1", ""),
    ] {
        let dependency = Dependency::parse(text);
        assert_eq!(dependency.to_string(), text);
        assert!(dependency.matches(accepted, &Checksum::default()), "{text}");
        assert!(!dependency.matches(rejected, &Checksum::default()), "{text}");
    }
    assert!(
        ["", "!", "a=", "a=x", "=1", "a><1"].iter().all(|text| !Dependency::parse(text).is_valid())
    );
}

#[test]
fn patterns_match() {
    for (pattern, accepted, rejected) in [
        ("lib*.so", "libz.so", "libz.so.1"),
        ("a?[0-9x]", "abx", "aby"),
        ("[!a]\\*", "b*", "bc"),
        ("usr/*", "usr/lib", "usr/lib/x"),
    ] {
        assert!(glob::matches_path(pattern.as_bytes(), accepted.as_bytes()), "{pattern}");
        assert!(!glob::matches_path(pattern.as_bytes(), rejected.as_bytes()), "{pattern}");
    }
}

#[test]
fn repository_lines() {
    let mut parser = Parser::new("riscv64");
    for (line, expected) in [
        ("\u{feff}# comment", ""),
        ("set base=https://h/${APK_ARCH}\r", ""),
        ("set -default base=/ignored", ""),
        (
            "${base}/ a b # two",
            "https://h/riscv64/a  APKINDEX.tar.gz,https://h/riscv64/b  APKINDEX.tar.gz",
        ),
        ("v3 @edge /srv", "/srv edge Packages.adb"),
        ("/srv/x.adb", "/srv/x.adb  "),
        ("v4 /srv", "unrecognized keyword: v4"),
        ("${nope}/main", "undefined variable: nope"),
        ("v2 relative", "invalid url: relative"),
    ] {
        let text = |found: &repositories::Declaration| {
            format!("{} {} {}", found.url, found.tag, found.index_file.unwrap_or(""))
        };
        let actual =
            parser.line(line, true).map(|list| list.iter().map(text).collect::<Vec<_>>().join(","));
        assert_eq!(actual.unwrap_or_else(|reason| reason), expected, "{line}");
    }
}

#[test]
fn the_database_is_written_as_it_was_read() {
    let text = b"C:Q1AAAAAAAAAAAAAAAAAAAAAAAAAAA=\nP:a\nV:1\nA:noarch\nS:2\nI:3\nT:\nU:\nL:MIT\nD:b !c\nr:d\nq:5\ns:edge\nf:sS\n\
        F:\nR:top\nF:etc\nM:0:4:750\nR:caf\xe9\na:1:2:4755:Q1AAAAAAAAAAAAAAAAAAAAAAAAAAE=\nZ:Q1AAAAAAAAAAAAAAAAAAAAAAAAAAI=\n\n";
    let packages = installed::parse(text).expect("parses");
    assert_eq!(
        installed::to_bytes(&[&packages[0]]).escape_ascii().to_string(),
        text.escape_ascii().to_string()
    );
    let error = installed::parse(b"P:a\nR:orphan\n").expect_err("a file needs a directory");
    assert!(error.to_string().contains("line 2"), "{error}");
}

/// Returns a key that Debian's `openssl` generates, and a keyring that trusts it.
fn key(algorithm: &str) -> (SigningKey, Keyring) {
    let script = format!(
        "key=$(openssl genpkey -algorithm {algorithm}); echo \"$key\"; echo \"$key\" | openssl pkey -pubout"
    );
    let pem = std::process::Command::new("sh")
        .args(["-ec", &script])
        .output()
        .expect("openssl runs")
        .stdout;
    let keys = vec![("test.pub".to_owned(), PublicKey::from_pem(&pem).expect("a public key"))];
    (
        SigningKey::from_pem("test", &pem).expect("a private key"),
        Keyring { keys, allow_untrusted: false },
    )
}

fn package(v3: bool, path: &str, keys: &[SigningKey]) -> (Manifest, Vec<u8>) {
    let info = PackageInfo {
        name: "a".into(),
        version: "1-r0".into(),
        depends: "!b c>=2".into(),
        installed_size: 4,
        ..PackageInfo::default()
    };
    let scripts = [(Script::PostInstall, b"#!/bin/sh\n".to_vec())].into();
    let control = Control {
        info,
        scripts,
        triggers: vec!["/usr/*".to_owned()],
        replaces_priority: 3,
        sha256: v3,
    };
    let entry = Entry { size: 4, stored: 4, ..v2::root_entry(path, Kind::File, 0o4755) };
    let manifest =
        Manifest { control, files: vec![PackageFile { entry, checksum: Hasher::of(v3, b"data") }] };
    let mut bytes = Vec::new();
    if v3 {
        v3::write_package(
            &manifest,
            &mut |_| Ok(Box::new(&b"data"[..])),
            Compression::None,
            keys,
            &mut bytes,
        )
        .expect("writes");
    } else {
        bytes = v2::write_package(&manifest, &mut |_| Ok(Box::new(&b"data"[..])), keys)
            .expect("writes");
    }
    (manifest, bytes)
}

#[test]
fn no_damage_to_a_signed_package_changes_what_is_read() {
    for (v3, algorithm) in
        [(false, "RSA"), (true, "RSA"), (true, "EC -pkeyopt ec_paramgen_curve:P-256")]
    {
        let ((key, keyring), (_, others)) = (key(algorithm), self::key(algorithm));
        let (mut manifest, bytes) = package(v3, "file", &[key]);
        let read = |mut bytes: &[u8], keyring| {
            read_package(&mut bytes, Trust::Keys(keyring), &mut Discard)
        };
        let original = read(&bytes, &keyring).expect("reads");
        manifest.control.info.id = original.control.info.id;
        assert_eq!(original, manifest);
        assert!(matches!(read(&bytes, &others), Err(Error::BadSignature | Error::Untrusted)));
        assert!(matches!(read(&package(v3, "file", &[]).1, &keyring), Err(Error::Untrusted)));
        // Unoptimized ECDSA is too slow to try every byte.
        for position in (0..bytes.len()).step_by(if algorithm == "RSA" { 1 } else { 37 }) {
            assert!(read(&bytes[..position], &keyring).is_err(), "cut at {position}");
            let mut damaged = bytes.clone();
            damaged[position] ^= 0x10;
            assert!(
                read(&damaged, &keyring).ok().is_none_or(|read| read == original),
                "bit flipped at {position}"
            );
        }
    }
}

#[test]
fn paths_that_leave_the_root_are_refused() {
    for v3 in [false, true] {
        for path in ["../x", "a/../../x", "/etc/x", "a\nZ:forged", "a//b/c"] {
            let result = read_package(
                &mut &package(v3, path, &[]).1[..],
                Trust::Keys(&Keyring::untrusted()),
                &mut Discard,
            );
            assert!(matches!(result, Err(Error::Invalid(_))), "{path}: {result:?}");
        }
    }
}

#[test]
fn the_placeholder_of_an_empty_package_is_no_file() {
    let bytes = package(false, ".dummy", &[]).1;
    let manifest = read_package(&mut &bytes[..], Trust::Keys(&Keyring::untrusted()), &mut Discard);
    assert_eq!(manifest.expect("reads").files, []);
}

#[test]
fn indexes_round_trip_and_are_verified() {
    let (key, keyring) = key("RSA");
    let info =
        PackageInfo { id: Checksum::new(&[7; 20]), ..package(false, "file", &[]).0.control.info };
    let index = Index { description: "test".to_owned(), packages: vec![info], ..Index::default() };
    let keys = [key];
    let mut files = vec![v2::write_index(&index, 0, &keys).expect("writes")];
    for compression in [Compression::Deflate(0), Compression::Deflate(9), Compression::Zstd(3)] {
        let mut bytes = Vec::new();
        v3::write_index(&index, compression, &keys, &mut bytes).expect("writes");
        files.push(bytes);
    }
    for bytes in files {
        assert_eq!(read_index(&bytes, &keyring).expect("reads"), index);
        assert!(matches!(read_index(&bytes, &Keyring::default()), Err(Error::Untrusted)));
    }
}
