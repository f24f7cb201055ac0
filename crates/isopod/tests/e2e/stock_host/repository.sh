#!/bin/bash
# repository.sh STEP...: the machine's side of repository.rs. TARGET is engine or cluster.
set -eux -o pipefail
url=http://127.0.0.1:8000
on_target=()
[ "${TARGET:-}" != cluster ] || on_target=(--cluster)

# Retries a command for ten minutes. Only the last attempt shows its output.
patiently() {
    for _ in $(seq 300); do
        if "$@" >/dev/null 2>&1; then return 0; fi
        sleep 2
    done
    "$@"
}

serve() {
    # The machine reaches no mirror.
    rm -f /etc/apt/sources.list /etc/apt/sources.list.d/*
    systemd-run --quiet busybox httpd -f -p 127.0.0.1:8000 -h /srv/dist
    patiently curl -fs "$url/InRelease"
}

run_install_script() { curl -fsSL "$url/install.sh" | sh; }

refuse_changed_package() {
    deb=$(echo /srv/dist/isopod_*.deb)
    cp "$deb" /srv/genuine.deb
    printf changed | dd of="$deb" bs=1 seek=100000 conv=notrunc
    if run_install_script 2>/srv/error; then return 1; fi
    grep 'Hash Sum mismatch' /srv/error
    [ ! -e /usr/bin/isopod ]
    mv /srv/genuine.deb "$deb"
}

install_and_run() {
    run_install_script
    systemctl is-active isopod.service
    isopod doctor
    isopod package base --ca-bundle /dev/null
    [ "$(isopod run --rm isopod/base echo hello)" = hello ]
}

visit() { curl -fsS --max-time 120 --cacert /srv/ca.pem "https://shop.localhost$1" "${@:2}"; }
serves() { visit / | grep -F "\"release\": \"$1\""; }
certificate() { visit / -o /dev/null -w '%{certs}'; }

# release NAME
release() {
    sed -i "s/^RELEASE = .*/RELEASE = \"$1\"/" /srv/app/app/shop/settings.py
    isopod up "${on_target[@]}" --build --wait --wait-timeout 1500 /srv/app
}

print_ca() {
    if [ "$TARGET" = engine ]; then
        isopod proxy ca
    else
        isopod kubectl -n isopod-certificates get configmap local-ca -o 'jsonpath={.data.ca\.crt}'
    fi
}

# The data of the shop's uploads, as a backup names it.
uploads() { if [ "$TARGET" = engine ]; then echo volume/shop_uploads; else echo claim/shop/uploads; fi; }

deploy_with_last_release() {
    dpkg --install /srv/last.deb
    [ "$TARGET" = engine ] || systemctl enable --now isopod-server
    isopod import /srv/shop-base.tar debian:12-slim
    # The example's timeouts are too short under emulation. Relax the health checks and gunicorn's limits.
    sed -i -e 's/interval: 2s/interval: 30s, timeout: 10m/' \
        -e 's/start_period: .m/start_period: 15m/' \
        -e 's/--workers, "2"/--workers, "1", --timeout, "600"/' /srv/app/compose.yaml
    # Also relax the resolver's timeout. On a cluster, give a pod more than two seconds to leave its Service,
    # and start nginx's new pod first, because the proxy holds requests for only 30 seconds.
    echo 'RES_OPTIONS="timeout:30 attempts:5"' >>/srv/app/.env
    [ "$TARGET" = engine ] ||
        sed -i -E 's/^    (expose|x-isopod): .*/&\n    pre_stop: [{command: [sleep, "30"]}]\n    stop_grace_period: 2m/
            s/^    stop_signal: SIGQUIT/&\n    deploy: *start-first/' /srv/app/compose.yaml

    release 1
    release 2
    # 1b831ed8 gives a replaced container a new address, and nginx resolves names only when it starts.
    [ "$TARGET" = cluster ] || isopod restart shop-nginx-1
    patiently print_ca
    print_ca >/srv/ca.pem
    patiently serves 2
    certificate >/srv/certificate
    visit /orders/1 -X PUT -d first

    mkdir -p /etc/isopod
    echo secret >/etc/isopod/backup.password
    printf '%s\n' 'repo: /srv/backups' 'password-file: /etc/isopod/backup.password' 'exclude: [image/*]' >/etc/isopod/backup.yaml
    isopod backup init
    isopod backup
}

runs_installed_program() { [ "/proc/$(systemctl show -P MainPID "$1")/exe" -ef /usr/bin/isopod ]; }

# The proxy and the cluster's add-ons are replaced some time after their units.
serves_with_installed_program() {
    for pid in $(pgrep -f '^isopod (proxy serve|kube-network)'); do
        [ "/proc/$pid/exe" -ef /usr/bin/isopod ] || return 1
    done
}

await_upgrade() {
    patiently runs_installed_program isopod
    if [ "$TARGET" = cluster ]; then
        patiently runs_installed_program isopod-server
        patiently isopod cluster status --check
    fi
    patiently serves_with_installed_program
    patiently isopod status --check
}

upgrade() {
    before=$(pgrep --oldest postgres)
    if [ -e /srv/between.deb ]; then
        dpkg --install /srv/between.deb
        await_upgrade
    fi

    old_version=$(isopod --version)
    run_install_script
    isopod --version | grep commit
    [ "$(isopod --version)" != "$old_version" ]
    await_upgrade
    [ "$(pgrep --oldest postgres)" = "$before" ]
}

check_certificate() {
    grep -q 'BEGIN CERTIFICATE' /srv/certificate
    certificate | cmp - /srv/certificate
}

# The first rollback returns to a release that the old program made.
check_releases() {
    before=$(pgrep --oldest postgres)
    isopod rollback "${on_target[@]}" --wait --wait-timeout 1500 /srv/app
    serves 1
    release 3
    serves 3
    [ "$(pgrep --oldest postgres)" = "$before" ]
}

check_backups() {
    old=$(isopod backup list | awk 'END { print $1 }')
    visit /orders/1 -X PUT -d second
    isopod backup
    isopod backup check --read-data
    [ "$(isopod backup extract "$(uploads)/1.txt" -)" = second ]

    if [ "$TARGET" = engine ]; then
        isopod restore --project shop --yes "$old"
    else
        isopod compose -p shop stop --cluster
        isopod restore --namespace shop --yes "$old"
        isopod compose -p shop start --cluster --wait-timeout 1500
    fi
    patiently visit /
    [ "$(visit /orders)" = '[1]' ]
    [ "$(visit /uploads/1.txt)" = first ]
}

for step; do "$step"; done
