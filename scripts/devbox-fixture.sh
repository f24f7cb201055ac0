# Sourced by the devbox demo and benchmark.

# devbox_fixture DIRECTORY: unpacks Debian's cloud kernel, writes root.tar beside a copy of the
# example project, and enters that project. Sets $kernel. Its machines are destroyed on exit.
devbox_fixture() {
    mkdir -p "$1"
    if [ ! -d "$1/kernel" ]; then
        package=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image.*\)/\1/p')
        (cd "$1" && apt-get -qq download "$package" && dpkg-deb -x "$package"_*.deb kernel) ||
            fail "cannot download $package"
    fi
    # shellcheck disable=SC2034
    kernel=$(echo "$1"/kernel/boot/vmlinuz-*)
    export VAGRANT_HOME="$1/home"
    rm -rf "$VAGRANT_HOME" "$1/project"
    mkdir "$VAGRANT_HOME" "$1/project"
    ssh-keygen -q -t ed25519 -N '' -f "$VAGRANT_HOME/insecure_private_key"
    examples/devbox/make-root.sh "$1/kernel" "$1/root.tar" "$(cat "$VAGRANT_HOME/insecure_private_key.pub")"
    cp examples/devbox/Vagrantfile "$1/project/"
    cd "$1/project" || fail "cannot enter $1/project"
    devbox_project=$PWD
    trap 'VAGRANT_CWD=$devbox_project "$isopod" devbox destroy --force >/dev/null 2>&1' EXIT
    trap 'exit 130' INT TERM
}
