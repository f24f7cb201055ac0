//! Each case runs through both kinds of mirror, and through a snapshot.

use std::path::Path;
use std::process::Command;

use super::snapshot::{Pieces, Snapshot};
use super::stream::{Baseline, receive, send, send_end};
use super::{Mirror, Pass, used_bytes};

pub(crate) fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

pub(crate) fn describe(directory: &Path) -> String {
    let script = "find . -printf '%p %y %m %U:%G %n %T@ %l\\n' | sort; \
                  find . -type f -size -9M -exec cksum {} + | sort";
    shell(directory, script)
}

fn encode(source: &Path, pass: Pass, baseline: &mut Baseline) -> Vec<u8> {
    let mut stream = Vec::new();
    *baseline = send(source, pass, std::mem::take(baseline), &mut stream).unwrap();
    send_end(None, &mut stream).unwrap();
    stream
}

/// Copies the tree of one script, changes it with another, and expects equal copies.
fn check(before: &str, change: &str) {
    let root = tempfile::tempdir().unwrap();
    let [source, local, remote] = ["source", "local", "remote"].map(|it| root.path().join(it));
    shell(root.path(), "mkdir source local remote outside; echo secret >outside/file");
    let mut mirror = Mirror::new(source.clone(), local.clone());
    let mut baseline = Baseline::default();
    let mut stream =
        |pass| receive(&remote, &mut &encode(&source, pass, &mut baseline)[..]).unwrap();

    let store = tempfile::tempdir().unwrap();
    let pieces = Pieces::new(store.path());
    let capture = |base: &Snapshot, pass| base.update(&source, pass, &pieces, &|_| Ok(())).unwrap();

    shell(&source, before);
    mirror.copy(Pass::Live).unwrap();
    stream(Pass::Live);
    let (earlier, earlier_files) = (capture(&Snapshot::default(), Pass::Live), describe(&source));

    shell(&source, change);
    mirror.copy(Pass::Final).unwrap();
    stream(Pass::Final);
    assert_eq!(stream(Pass::Final), 0, "{before}; {change}");

    let later_files = describe(&source);
    for copy in [&local, &remote] {
        assert_eq!(describe(copy), later_files, "{copy:?}: {before}; {change}");
        assert!(used_bytes(copy).unwrap() < 4 << 20);
    }

    let later = capture(&earlier, Pass::Final);
    for (snapshot, files) in [(earlier, earlier_files), (later, later_files)] {
        snapshot.restore(store.path(), &source).unwrap();
        assert_eq!(describe(&source), files, "{before}; {change}");
        assert!(snapshot.compare(store.path(), &source).unwrap().is_empty(), "{before}; {change}");
        assert!(used_bytes(&source).unwrap() + used_bytes(store.path()).unwrap() < 8 << 20);
    }
    assert_eq!(shell(root.path(), "cat outside/*"), "secret\n");
}

#[test]
fn the_copy_equals_the_source_whatever_changes_between_the_passes() {
    check("mkdir -p a/b; echo 1 >a/b/f; chmod 700 . a; chmod 4750 a/b/f; mkfifo p", ":");
    check("echo 1 >gone; mkdir -p d/e; echo 1 >d/e/f", "rm -r gone d; echo 2 >new");
    check("echo old >f; touch -d 2020-01-01 f", "echo new >f; touch -d 2020-01-01 f");
    check("seq 99999 >long; echo 1 >short", "echo 1 >long; seq 99999 >short");
    check("echo 1 >f; mkdir d; echo 1 >d/f", "rm -r f d; mkdir f; echo 2 >d");
    check("ln -s ../outside l; ln -s a m", "rm l m; mkdir l; echo 1 >l/file; ln -s b m");
    check("mkdir d; echo 1 >d/file", "rm -r d; ln -s ../outside d");
    check("echo 1 >a; ln a b; echo 1 >c; echo 1 >d", "rm b d; echo 2 >b; ln c d");
    check("mkdir d; echo 1 >d/m; ln d/m z", "ln z a; echo 2 >>z");
    check("echo 1 >a; ln a b; ln a c", "rm a; cp b a; echo 2 >>b");
    check("seq 99999 >f", "truncate -s 0 f; truncate -s 600K f");
    check("truncate -s 50G f; echo end >>f", "echo more >>f");
    check("echo 1 >\"$(printf 'a\\377\\nb')\"", ":");
}

#[test]
fn a_later_pass_carries_only_the_blocks_that_differ() {
    let root = tempfile::tempdir().unwrap();
    let mut baseline = Baseline::default();
    shell(root.path(), "seq 500000 >f");
    assert!(encode(root.path(), Pass::Live, &mut baseline).len() > 3 << 20);

    shell(root.path(), "echo x | dd of=f bs=1 seek=1000000 conv=notrunc");
    let length = encode(root.path(), Pass::Final, &mut baseline).len();
    assert!((256 << 10..257 << 10).contains(&length), "{length}");
}

#[test]
fn a_stream_that_is_cut_or_does_not_fit_the_copy_is_refused() {
    let root = tempfile::tempdir().unwrap();
    let [source, copy] = ["source", "copy"].map(|name| root.path().join(name));
    shell(root.path(), "mkdir -p source/zz copy; echo 1 >source/zz/f");
    let mut baseline = Baseline::default();
    let whole = encode(&source, Pass::Final, &mut baseline);
    let delta = encode(&source, Pass::Final, &mut baseline);

    let error = receive(&copy, &mut &delta[..]).unwrap_err();
    assert!(error.source.to_string().contains("has vanished"), "{error:?}");
    for length in (0..whole.len()).step_by(7) {
        assert!(receive(&copy, &mut &whole[..length]).is_err(), "{length}");
    }

    // The directory's name becomes `..`.
    let at = whole.windows(9).position(|it| it == b"[122,122]").unwrap();
    let mut upwards = whole.clone();
    upwards[at..at + 9].copy_from_slice(b"[ 46, 46]");
    let error = receive(&copy, &mut &upwards[..]).unwrap_err();
    assert!(error.source.to_string().contains("invalid name"), "{error:?}");
}
