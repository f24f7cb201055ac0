# Sourced by the demos and the benchmark of the operating system.

# download_kernel: puts Debian's cloud kernel into the working directory, and sets $kernel_package.
download_kernel() {
    package=$(apt-cache depends linux-image-cloud-amd64 | sed -n 's/.*Depends: \(linux-image-.*\)/\1/p')
    ls "$package"_*.deb >/dev/null 2>&1 || apt-get -qq download "$package" 2>/dev/null ||
        fail "cannot download $package"
    # shellcheck disable=SC2034
    kernel_package=$(echo "$package"_*.deb)
}

# empty_system KERNEL: writes the system "empty", whose init only prints "empty started".
empty_system() {
    printf '#include <unistd.h>\nint main(void) { write(1, "empty started\\n", 14); pause(); }\n' |
        gcc -static -s -x c -o init -
    echo init | cpio --quiet -o -H newc >empty-initrd.img
    cp "$1" empty-kernel
    echo "console=ttyS0 quiet" >empty-cmdline
}

clock_ms() { echo $(($(date +%s%N) / 1000000)); }

# boot_ms PREFIX: boots a system, and prints the time until its console says "PREFIX started".
boot_ms() {
    : >console.log
    started=$(clock_ms)
    timeout 120 "$isopod" assemble run --mem 512 "$1" </dev/null >console.log 2>&1 &
    until grep -q "$1 started" console.log; do
        kill -0 $! 2>/dev/null || fail "$1 did not boot: $(cat console.log)"
        sleep 0.05
    done
    echo $(($(clock_ms) - started))
    kill $!
    wait $! || :
}
