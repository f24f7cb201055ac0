# Sourced by scripts/bench: `isopod devbox` beside Debian's vagrant, and `up` beside the same image
# booted by QEMU alone. Both boots are emulated, and end with an SSH login.

need hyperfine jq vagrant qemu-system-x86 qemu-utils busybox-static dropbear-bin e2fsprogs openssh-client openssl
say "Devbox: isopod beside $(vagrant --version)"
(
    . scripts/devbox-fixture.sh
    devbox_fixture "$work/devbox"
    export VAGRANT_CHECKPOINT_DISABLE=1 ISOPOD_ACCELERATOR=tcg
    "$isopod" devbox box build tiny ../root.tar --kernel "$kernel" >/dev/null

    # Vagrant's docker provider is the only one that answers without a hypervisor's daemon.
    # It only asks whether `docker version` succeeds, which `true` does in Vagrant's favour.
    alone="unshare --map-root-user --net"
    mkdir small stand-ins
    ln -s /bin/true stand-ins/docker
    PATH=$PWD/stand-ins:$PATH
    echo 'Vagrant.configure("2") { |c| c.vm.provider("docker") { |d| d.image = "none" } }' >small/Vagrantfile
    for command in status "validate --ignore-provider"; do
        (cd small && WARMUP=1 RUNS=3 compare "$command" 0.02 "$alone $isopod devbox $command" "$alone vagrant $command")
    done

    # login SECONDS
    login() {
        ssh -Fnone -oBatchMode=yes -oStrictHostKeyChecking=no -oUserKnownHostsFile=/dev/null -oConnectTimeout="$1" \
            -oLogLevel=QUIET -i "$VAGRANT_HOME/insecure_private_key" -p "$port" vagrant@127.0.0.1 true
    }
    echo 'Vagrant.configure("2") { |c| c.vm.box = "tiny"; c.ssh.insert_key = false }' >Vagrantfile
    ours=0 theirs=0
    for _ in 1 2 3; do
        began=$(now_ms)
        "$isopod" devbox up >/dev/null
        ours=$((ours + $(now_ms) - began))
        port=$("$isopod" devbox port --guest 22)
        login 60 || fail "OpenSSH cannot log in after up"
        cmdline=$("$isopod" devbox ssh -c 'cat /proc/cmdline')
        "$isopod" devbox destroy --force >/dev/null

        began=$(now_ms)
        timeout 120 qemu-system-x86_64 -M q35 -accel tcg -cpu max -m 1024 -nodefaults -display none -serial null \
            -kernel "$kernel" -append "$cmdline" -device virtio-rng-pci -device nvme,drive=root,serial=root \
            -drive "if=none,id=root,snapshot=on,format=qcow2,file=$VAGRANT_HOME/isopod/boxes/tiny/0/box.img" \
            -netdev "user,id=net,hostfwd=tcp:127.0.0.1:$port-:22" -device virtio-net-pci,netdev=net,romfile= 2>/dev/null &
        # A busy host needs more patience for each attempt.
        until login $((1 + ($(now_ms) - began) / 10000)); do
            kill -0 $! || fail "QEMU alone did not reach a login"
            sleep 0.05
        done
        theirs=$((theirs + $(now_ms) - began))
        kill $!
        wait $! || :
    done
    report "up, to an SSH login" 1.15 $((ours / 3)) $((theirs / 3))
)
