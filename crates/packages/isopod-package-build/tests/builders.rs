//! The builders from the outside, checked by Debian's `skopeo`, `openssl` and `tar`.

use std::process::Command;

/// `base.tar` and the repository `packages` have BusyBox in the place of both of isopod's programs,
/// which are large when they are not optimized.
const PRELUDE: &str = r#"
exec 2>&1
isopod() { "$ISOPOD" "$@"; }
apk() { isopod apk --root root --keys-dir "$PWD/keys" -X "$PWD/packages" "$@"; }
openssl genrsa -out key 2048 2>/dev/null
mkdir keys; openssl rsa -in key -pubout -out keys/key.pub 2>/dev/null
base() { isopod package base --isobox /bin/busybox --apk key --ca-bundle key "$@" 2>/dev/null; }
"#;

#[track_caller]
fn check(script: &str, expected: &str) {
    let directory = tempfile::tempdir().expect("temporary directory");
    let mut shell = Command::new("sh");
    shell
        .args(["-c", &format!("{PRELUDE}{}", script.replace("\n        ", "\n"))])
        .current_dir(directory.path());
    let output = shell.env("ISOPOD", isopod_testkit::isopod()).output().expect("sh runs");
    assert_eq!(
        String::from_utf8_lossy(&output.stdout).trim(),
        expected.replace("\n        ", "\n").trim()
    );
}

#[test]
fn images_are_reproducible_and_locked() {
    check(
        r#"base -o base.tar --out-dir packages --signing-key key; base -o again.tar; cmp base.tar again.tar
        cat >web.yaml <<'END'
        contents: {repositories: [./packages], keyring: [keys/key.pub], packages: [/bin/sh, alpine-baselayout]}
        accounts: {run-as: web, users: [{username: web, uid: 1000}]}
        entrypoint: {command: httpd -r 'two words'}
        paths:
          - {path: /var/run/web, type: directory, uid: 1000, permissions: 0o750}
          - {path: /home/web, type: permissions, permissions: 0o710, recursive: true}
          - {path: /etc/shadow, type: permissions, permissions: 0o440}
        END
        isopod image build web.yaml example/web:1 2>/dev/null; sed -n 's/^P://p' web.*.lock
        isopod image build --locked web.yaml example/web:1 locked.tar 2>/dev/null; cmp web.tar locked.tar
        isopod image build --locked -p apk-tools web.yaml 2>&1 | grep masked
        skopeo inspect --config --format '{{.Config.User}} {{index .Config.Entrypoint 2}}' oci-archive:web.tar
        tar -xOf web.tar "$(tar -xOf web.tar manifest.json | cut -d'"' -f8)" >layer
        tar -tvf layer run/web bin/ls etc/shadow home/web --numeric-owner | awk '{print $1, $2, $6}'; grep -c pkg:apk/isopod sbom-*.json
        tar -xOf layer etc/shadow | grep -e ^root: -e ^web: | sed 's/^root.*/root/'
        mkdir root; tar -xf layer -C root; apk info 2>/dev/null; apk audit --system
        echo 'contents: {pakages: []}' >typo.yaml; isopod image build typo.yaml 2>&1 | grep -o 'line 1\|`pakages`'"#,
        "isobox
        isopod-baselayout
            masked in: lock file
        1000 two words
        lrwxrwxrwx 0/0 bin/ls
        -r--r----- 0/42 etc/shadow
        drwx--x--- 1000/1000 home/web/
        drwxr-x--- 1000/0 run/web/
        2
        root
        web:!:::::::
        isobox
        isopod-baselayout
        line 1
        `pakages`",
    );
}

#[test]
fn the_base_image_has_a_binary_for_apk_only_if_the_toolbox_lacks_it() {
    check(
        r#"cp key isopod-apk; ln "$ISOPOD" isopod 2>/dev/null || cp "$ISOPOD" isopod
        printf '#!/bin/sh\n[ "$1" = apk ] || echo bin/ls\n' >with-apk; chmod +x with-apk
        for toolbox in with-apk /bin/busybox; do
            ./isopod package base --isobox $toolbox --ca-bundle key -o base.tar 2>/dev/null
            tar -xOf base.tar "$(tar -xOf base.tar manifest.json | cut -d'"' -f8)" >layer
            tar -tvf layer sbin/apk | awk '{print $1, $NF}'
        done"#,
        "lrwxrwxrwx ../bin/isobox
        -rwxr-xr-x sbin/apk",
    );
}

#[test]
fn the_minimal_image_has_the_minimal_toolbox() {
    check(
        r#"ln "$ISOPOD" isopod 2>/dev/null || cp "$ISOPOD" isopod
        ./isopod package base --minimal -o base.tar 2>&1 | grep -o 'no isobox-minimal beside isopod'
        printf '#!/bin/sh\necho bin/few\n' >isobox-minimal; chmod +x isobox-minimal
        ./isopod package base --minimal --ca-bundle key -o base.tar 2>/dev/null
        tar -xOf base.tar "$(tar -xOf base.tar manifest.json | cut -d'"' -f8)" >layer
        tar -xOf layer bin/isobox | cmp - isobox-minimal && tar -tf layer bin/few"#,
        "no isobox-minimal beside isopod
        bin/few",
    );
}

#[test]
fn debian_packages_are_converted_and_snapshots_keep_old_versions() {
    check(
        r#"deb() {
            mkdir -p "$1/DEBIAN" "$1/usr/bin" "$1/usr/share/man"; echo "$2" >"$1/usr/bin/$1"; chmod +x "$1/usr/bin/$1"
            : >"$1/usr/share/man/page"
            printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: m\nDescription: d\nDepends: %s\n' "$@" >"$1/DEBIAN/control"
            dpkg-deb --root-owner-group --build "$1" "$1.deb" >/dev/null
        }
        convert() { isopod package from-deb --download=false --signing-key key "$@" 2>/dev/null; }
        deb tool 1:2.0-1 'missing | libone (>= 1), debconf'; deb libone 1.0 libc6; convert tool.deb libone.deb
        isopod package snapshot packages first
        deb tool 1:2.0-1+deb12u1 libone; convert tool.deb
        apk add --initdb cmd:tool; apk info -qL tool
        rm packages/*/tool-2.0_p1-r0.apk; isopod package index --signing-key key packages 2>/dev/null
        apk add -X "$PWD/packages/snapshots/first" tool=2.0_p1-r0
        head -c 200 tool.deb >short.deb; isopod package from-deb short.deb"#,
        "packages/snapshots/first
        (1/2) Installing libone (1.0-r0)
        (2/2) Installing tool (2.0_p1_p12_p1-r0)
        OK: 20 B in 2 packages
        usr/bin/tool

        (1/1) Downgrading tool (2.0_p1_p12_p1-r0 -> 2.0_p1-r0)
        OK: 12 B in 2 packages
        isopod package: short.deb: the package is truncated",
    );
}

#[test]
fn of_debians_libraries_only_glibc_satisfies_a_program() {
    check(
        r#"for name in libc6 libother; do
            mkdir -p $name/DEBIAN $name/usr/lib; cp /usr/lib/*-linux-gnu/libm.so.6 $name/usr/lib
            printf 'Package: %s\nVersion: 1\nArchitecture: all\nMaintainer: m\nDescription: d\n' $name >$name/DEBIAN/control
            dpkg-deb -Zgzip --root-owner-group --build $name $name.deb >/dev/null
            isopod package from-deb --download=false --signing-key key $name.deb 2>/dev/null
            echo "[$name]" $(tar -xzOf packages/*/$name-*.apk .PKGINFO 2>/dev/null | grep ^provides)
        done"#,
        "[libc6] provides = so:libm.so.6=6
        [libother]",
    );
}

#[test]
fn recipes_build_reproducibly_in_a_container() {
    if !isopod_testkit::is_root() {
        return isopod_testkit::skip("recipes_build_reproducibly_in_a_container", "needs root");
    }
    check(
        r#"base -o base.tar --out-dir packages --signing-key key
        mkdir -p hello source-1; cp /usr/bin/openssl hello/tool; echo manual >source-1/hello.1; tar -cf source.tar source-1
        cat >hello.yaml <<'END'
        package: {name: hello, version: 1.10, epoch: 2, copyright: [{license: MIT}]}
        environment: {contents: {repositories: [./packages], keyring: [keys/key.pub], packages: [busybox]}}
        var-transforms: [{from: "${{package.version}}", match: '\..*', replace: "", to: major}]
        pipeline:
          - {uses: fetch, with: {uri: source.tar, expected-sha256: SUM}}
          - {if: "${{vars.major}} == '2'", runs: "false"}
          - runs: |
              mkdir -p ${{targets.destdir}}/usr/bin ${{targets.destdir}}/usr/share/man/man1
              cp tool ${{targets.destdir}}/usr/bin/hello${{vars.major}}
              cp hello.1 ${{targets.destdir}}/usr/share/man/man1/hello.1
        subpackages: [{name: "${{package.name}}-doc", pipeline: [{uses: split/manpages}]}]
        END
        isopod package build hello.yaml 2>&1 | grep -o 'expected SUM'
        sed -i "s/SUM/'$(sha256sum <source.tar | cut -c1-64)'/" hello.yaml
        isopod package build hello.yaml --signing-key key --out-dir other 2>log || cat log
        isopod package build hello.yaml --signing-key key 2>/dev/null; cmp other/*/hello-1*.apk packages/*/hello-1*.apk
        apk add --initdb hello-doc; apk info -qL hello-doc; apk info -qP hello; apk info -qR hello | grep -c so:libssl"#,
        "expected SUM
        (1/1) Installing hello-doc (1.10-r2)
        OK: 7 B in 1 packages
        usr/share/man/man1/hello.1

        cmd:hello1=1.10-r2

        1",
    );
}

#[test]
fn an_apkbuild_is_built_and_split_in_a_container() {
    if !isopod_testkit::is_root() {
        return isopod_testkit::skip("an_apkbuild_is_built_and_split_in_a_container", "needs root");
    }
    check(
        r#"base -o base.tar --out-dir packages --signing-key key
        mkdir hello-1.2; echo 'echo helo' >hello-1.2/hello; tar -czf hello.tar.gz hello-1.2
        printf -- '--- a/hello\n+++ b/hello\n@@ -1 +1 @@\n-echo helo\n+echo hello\n' >typo.patch
        printf '#!/bin/sh\n' >hello.post-install
        cat >APKBUILD <<'END'
        pkgname=hello pkgver=1.2 pkgrel=3 pkgdesc=Greeting arch=all license=MIT pkgusers=greeter
        subpackages="$pkgname-dev $pkgname-doc $pkgname-extra:_extra $pkgname-nftrules"
        source="hello.tar.gz typo.patch" install=$pkgname.post-install
        build() { [ ! -e "$startdir/key" ]; echo manual >hello.1; subpackage_types_has doc; }
        check() { [ "$(sh hello)" = hello ]; }
        package() {
            mkdir -p "$pkgdir"/usr/bin "$pkgdir"/usr/lib "$pkgdir"/usr/include "$pkgdir"/usr/share/man/man1
            cp hello.1 "$pkgdir"/usr/share/man/man1; cp hello "$pkgdir"/usr/bin; cd "$pkgdir"/usr
            touch include/hello.h lib/libh.la lib/libh.so.1 'lib/an extra'; ln -s libh.so.1 lib/libh.so
            mkdir share/nftables.avail; touch share/nftables.avail/hello.nft
            chmod +x bin/hello; chown greeter bin/hello
        }
        _extra() { depends=$pkgname; [ -d usr/lib ]; amove 'usr/lib/an*'; }
        END
        build() { isopod package build -r ./packages -k keys/key.pub --signing-key key APKBUILD; }
        build 2>&1 | grep -o 'no line for hello.tar.gz'
        echo "sha512sums='$(sha512sum hello.tar.gz typo.patch)'" >>APKBUILD
        build >log 2>&1 || cat log
        for name in hello hello-dev hello-doc hello-extra hello-nftrules; do
            echo "[$name]"; file=$(echo packages/*/$name-1.2-r3.apk)
            tar -tzf $file 2>/dev/null | grep -v '/$\|^\.SIGN\|^\.PKGINFO'
            tar -xzOf $file .PKGINFO 2>/dev/null | grep '^depend\|^provides\|^install_if'
        done
        tar -tvzf packages/*/hello-1.2-r3.apk usr/bin/hello 2>/dev/null | grep -o greeter/root
        echo >>typo.patch; build 2>&1 | grep -o 'typo.patch: the checksum is'"#,
        "no line for hello.tar.gz
        [hello]
        .post-install
        usr/bin/hello
        usr/lib/libh.so.1
        provides = cmd:hello=1.2-r3
        [hello-dev]
        usr/include/hello.h
        usr/lib/libh.so
        depend = hello=1.2-r3
        [hello-doc]
        usr/share/man/man1/hello.1.gz
        install_if = docs hello=1.2-r3
        [hello-extra]
        usr/lib/an extra
        depend = hello
        [hello-nftrules]
        usr/share/nftables.avail/hello.nft
        install_if = hello=1.2-r3 nftables-rulesets
        greeter/root
        typo.patch: the checksum is",
    );
}

#[test]
fn the_base_image_has_the_layout_of_alpine() {
    if !isopod_testkit::is_root() {
        return isopod_testkit::skip("the_base_image_has_the_layout_of_alpine", "needs root");
    }
    check(
        r#"base -o base.tar; mkdir root
        tar -xOf base.tar "$(tar -xOf base.tar manifest.json | cut -d'"' -f8)" | tar -xz -C root
        chroot root /bin/sh -lc 'echo $PATH; ls /var/spool/cron/crontabs/ -d /etc/periodic/daily; id guest'
        grep -c '^postgresql.5432/tcp' root/etc/services; grep -c 'dpkg\|rpm' root/etc/busybox-paths.d/busybox"#,
        "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
        /etc/periodic/daily
        /var/spool/cron/crontabs/
        uid=405(guest) gid=100(users) groups=100(users)
        1
        0",
    );
}

#[test]
fn another_key_under_the_name_of_alpines_is_refused() {
    check(
        r#"for id in 6165ee59 616ae350; do cp keys/key.pub keys/alpine-devel@lists.alpinelinux.org-$id.rsa.pub; done
        isopod package base --alpine-keys keys -o base.tar 2>&1 | grep -o "is not Alpine's signing key"
        isopod package base --alpine-keys absent -o base.tar 2>&1 | grep -o "cannot get Alpine's signing key"
        ls"#,
        "is not Alpine's signing key
        cannot get Alpine's signing key
        key
        keys",
    );
}
