#!/bin/sh
# The functions of postgresql.txt. $CNPG names a folder with the operator's `manager` and its manifest.
# shellcheck disable=SC1091,SC2016 # Other shells expand these.

. "$HOSTS/drain.sh"
guide=$HOSTS/../../../../docs/guides/replicated-postgresql.md

# import_images: gives the servers stand-ins for the two images, with this machine's PostgreSQL.
import_images() {
    mkdir -p operator/operator postgres/etc postgres/var/lib/postgresql
    cp "$CNPG/manager" "operator/operator/manager_$(dpkg --print-architecture)"
    ln -s "operator/manager_$(dpkg --print-architecture)" operator/manager

    bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | tail -n 1)
    cp -a "$HOSTS_DIR/rootfs/." postgres
    rm -rf postgres/usr/lib/postgresql && chmod 1777 postgres/tmp
    find "$bin" "$bin/../lib" -maxdepth 1 -type f ! -name 'llvm*' ! -name 'plp[ey]*' ! -name 'pltcl*' -exec ldd {} + 2>/dev/null |
        grep -o '/[^ :]*' | sort -u | xargs realpath -s | xargs cp -L --parents -t postgres
    cp -rL --parents /usr/share/postgresql /usr/share/zoneinfo/UTC /usr/share/zoneinfo/Etc postgres
    echo 'postgres:x:26:26::/var/lib/postgresql:/bin/sh' >>postgres/etc/passwd
    chown 26 postgres/var/lib/postgresql

    for host in a b c; do
        tar -C operator -c . | on $host isopod import - ghcr.io/cloudnative-pg/cloudnative-pg:1.30.0 &&
            tar -C postgres -c . | on $host isopod import --change "ENV PATH=/bin:$bin" --change 'USER 26' - \
                ghcr.io/cloudnative-pg/postgresql:15 || return
    done >/dev/null
    rm -r operator postgres
}

# write_project HOST: `web` inserts numbered rows, and answers with each one that is acknowledged.
write_project() {
    cat >shop/compose.yaml <<END
x-image: &image {image: "ghcr.io/cloudnative-pg/postgresql:15", stop_grace_period: 1s}
services:
  web:
    <<: *image
    command: [sh, -c, 'mkdir /tmp/cgi-bin; cp /sql /tmp/cgi-bin; chmod +x /tmp/cgi-bin/sql; exec busybox httpd -f -p 8000 -h /tmp']
    environment: {PGHOST: $1, PGUSER: shop, PGPASSWORD: hush, PGCONNECT_TIMEOUT: 2}
    deploy: {replicas: 2}
    configs: [sql]
    ports: ["8000:8000"]
END
    [ "$1" != db ] || cat >>shop/compose.yaml <<'END'
  db:
    <<: *image
    command: [sh, -c, 'cd /var/lib/postgresql; initdb -D d -U shop -A trust; echo host all all all trust >>d/pg_hba.conf;
      echo create database shop | postgres --single -D d postgres; exec postgres -D d -k /tmp -h 0.0.0.0']
    volumes: ["data:/var/lib/postgresql"]
volumes: {data: {}}
END
    echo 'configs: {sql: {file: sql}}' >>shop/compose.yaml
}

# start_shop: deploys the project with its own database, and puts the guide's files beside it.
start_shop() {
    mkdir shop && write_project db && echo hush >shop/db_password.txt
    printf '#!/bin/sh\nrows=$(psql -qAtf - shop) && printf "Content-Type: text/plain\\n\\n%%s\\nok\\n" "$rows"\n' >shop/sql
    sed -n '/^```yaml/,/^```$/{//!p}' "$guide" >shop/pg.yaml
    # No registry is in reach, and an unoptimised operator needs more than a tenth of a processor.
    sed 's/imagePullPolicy: Always/imagePullPolicy: Never/; s/cpu: 100m/cpu: 500m/; s/memory: 200Mi/memory: 1Gi/' \
        "$CNPG/cnpg-1.30.0.yaml" >shop/cnpg-1.30.0.yaml
    echo 'curl -sm 10 --noproxy \* -d "$2" "http://$(hosts address "$1"):8000/cgi-bin/sql" | tac | { read -r last && [ "$last" = ok ] && tac; }' >sql
    on a isopod up --cluster shop >&2 && patiently "sh sql a 'create table rows (n int)'"
}

# follow SECTION...: runs the guide's commands under these headings on `a`.
follow() {
    for section; do
        sed -n "/^## $section/,/^## /s/^\\$ //p" "$guide" | while read -r command; do
            [ "$command" != 'isopod up --remove-orphans' ] || write_project pg-rw
            on a env -C shop sh -c "$command" </dev/null >&2 || exit
        done || return
    done
}

# keep_inserting HOST: inserts rows through that machine until the file `stop` exists.
keep_inserting() {
    setsid sh -c 'n=1; until [ -e stop ]; do
        n=$((n + 1))
        ! sh sql "$0" "insert into rows values ($n)" || echo $n >>acknowledged
        sleep 0.3
    done' "$1" >/dev/null 2>&1 </dev/null &
    writes_go_on
}
