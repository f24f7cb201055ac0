//! Installing, refusing, recovering, locking and rolling back.

use crate::fixture::Fixture;

#[test]
fn scripts_triggers_and_queries() {
    Fixture::new().check(
        r#"printf '#!/bin/sh\necho $APK_SCRIPT "$@"\n' >script
        package cache 1 usr/bin/cache -s trigger:script -t '/usr/share/*'
        package font 1 usr/share/fonts/a -I depends:cache -s post-install:script -s pre-upgrade:script
        apk add font
        package font 2 usr/share/fonts/b -I depends:cache -s pre-upgrade:script
        apk list --upgradable -q; apk upgrade; apk info -W /usr/share/fonts/b; apk del cache
        echo changed >root/usr/bin/cache; apk audit --system; apk fix -q cache; apk audit --system
        apk sbom | grep -c DEPENDS_ON; apk del -q -o json font | grep -c remove; ls root"#,
        "(1/2) Installing cache (1)
        (2/2) Installing font (1)
          Executing font-1.post-install
          * post-install 1
        Executing cache-1.trigger
        * trigger /usr/share/fonts
        OK: 15 B in 2 packages
        font
        (1/1) Upgrading font (1 -> 2)
          Executing font-2.pre-upgrade
          * pre-upgrade 2 1
        Executing cache-1.trigger
        * trigger /usr/share/fonts
        OK: 15 B in 2 packages
        /usr/share/fonts/b is owned by font-2
        World updated, but the following packages are not removed due to:
          cache: font

        OK: 15 B in 2 packages
        U usr/bin/cache
        * trigger /usr/share/fonts
        1
        2
        etc
        lib
        var",
    );
}

#[test]
fn either_flag_turns_commit_hooks_off() {
    Fixture::new().check(
        r#"package a 1 usr/a; package b 1 usr/b; package c 1 usr/c; mkdir -p root/etc/apk/commit_hooks.d
        printf '#!/bin/sh\necho "$1" >>stages\n' >root/etc/apk/commit_hooks.d/note; chmod +x root/etc/apk/commit_hooks.d/note
        apk add -q --no-scripts a; apk add -q --no-commit-hooks b; apk add -q c; cat root/stages"#,
        "pre-commit
        post-commit",
    );
}

#[test]
fn a_bad_package_changes_nothing() {
    Fixture::new().check(
        r#"package good 1 usr/good; package bad 1 usr/bad -c none -I depends:good; cp repo/bad-1.apk original
        state() { find root -type f ! -name apk.log | sort | xargs cat | cksum; }
        try() { before=$(state); apk add "$1" 2>&1 | cut -c1-70; [ "$(state)" = "$before" ] || echo changed; }
        head -c -3 original >repo/bad-1.apk; try bad
        sed 's/bad 1$/BAD 1/' original >repo/bad-1.apk; try bad
        head -c 2000000 /dev/zero | cat original - >repo/bad-1.apk; try bad
        apk mkpkg -I name:bad -I version:1 -o repo/bad-1.apk; try bad | cut -c1-50; try repo/bad-1.apk
        rm root/etc/apk/keys/*; try good"#,
        "ERROR: bad-1: unexpected end of file
        ERROR: bad-1: file integrity error: usr/bad differs from its checksum
        ERROR: bad-1: file format is invalid or inconsistent: invalid block si
        ERROR: bad-1: file integrity error: the package is
        ERROR: repo/bad-1.apk: UNTRUSTED signature
        WARNING: opening ./repo/index.adb: UNTRUSTED signature
        ERROR: unable to select packages:
          good (no such package):
            required by: world[good]",
    );
}

#[test]
fn fix_completes_a_killed_transaction_without_the_repository() {
    Fixture::new().check(
        r#"printf '#!/bin/sh\n[ -e killed ] || { : >killed; kill -9 $PPID; }\n' >script
        package a 1 usr/a; package b 1 usr/b -I depends:a -s pre-install:script; package c 1 usr/c -I depends:b
        apk add c >/dev/null 2>&1; rm -r repo root/etc/apk/repositories
        apk info; apk fix; cat root/etc/apk/world root/usr/*"#,
        "WARNING: A transaction is running or was interrupted; 'apk fix' completes it.
        Completing the interrupted transaction 'add c'
        (2/3) Installing b (1)
          Executing b-1.pre-install
        (3/3) Installing c (1)
        OK: 12 B in 3 packages
        c
        a 1
        b 1
        c 1",
    );
}

#[test]
fn lock_and_rollback_reach_versions_that_left_the_index() {
    Fixture::new().check(
        r#"package app 1 usr/app; apk add -q app; apk lock
        mv repo/app-1.apk .; package app 2 usr/app; package other 1 usr/other; mv app-1.apk repo
        apk upgrade -q; apk add -q -t .group other; apk history
        apk rollback 2; cat root/etc/apk/world root/usr/app
        apk del -q app; apk add --locked; apk add --locked other; apk rollback 99"#,
        "OK: 1 packages locked
           1  1970-01-01 00:00:00  +1 -0      add app
           2  1970-01-01 00:00:00  +1 -1      upgrade
           3  1970-01-01 00:00:00  +2 -0      add other
        (1/3) Purging .group (19700101.000000)
        (2/3) Purging other (1)
        (3/3) Downgrading app (2 -> 1)
        OK: 6 B in 1 packages
        app
        app 1
        (1/1) Installing app (1)
        OK: 6 B in 1 packages
        ERROR: unable to select packages:
          other-1:
            masked in: lock file
            satisfies: world[other]
        ERROR: No such transaction. See 'apk history'.",
    );
}

#[test]
fn shared_files_and_links_inside_the_root() {
    Fixture::new().check(
        r#"package a 1 usr/file; package b 1 usr/file; package c 1 usr/file -I replaces:a; package d 1 link/file
        apk add -q a b; echo "status $?"; apk del -q b; apk add -q c; apk del -q a; cat root/usr/file
        mkdir outside; mkdir -p "root$PWD/outside"; ln -s "$PWD/outside" root/link
        apk add -q d; ls outside; cat "root$PWD/outside/file""#,
        "ERROR: b-1: trying to overwrite usr/file owned by a-1.
        status 1
        c 1
        d 1",
    );
}

#[test]
fn options_follow_apk() {
    Fixture::new().check(
        "apk --no-ca=x; apk --force- add; apk add --root; apk nope; apk --inst list 2>/dev/null; apk version -qc 1 x y; echo $?",
        "ERROR: command line: ambiguous option 'no-ca'
        ERROR: command line: ambiguous option 'force-'
        ERROR: command line: option 'root' expects an argument
        ERROR: 'nope' is not an apk command. See 'apk --help'.
        2",
    );
}
