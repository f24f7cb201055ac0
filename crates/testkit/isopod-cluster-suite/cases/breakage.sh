#!/bin/sh
# The commands of explain.txt: two small applications, and the verdicts on them.
set -eu
case $1 in
    # Gives the image all applets, and a page to serve.
    setup)
        mkdir -p app image
        printf 'FROM bb\nRUN busybox --install -s /bin && mkdir /www && echo hello >/www/index.html\n' >image/Dockerfile
        "$ISOPOD" build --quiet --network none --tag site:1 image >/dev/null
        ;;
    # service FIELDS: runs a compose project with a database, and `web` with these fields.
    service)
        cat >app/compose.yaml <<END
services:
  db: {image: "site:1", stop_grace_period: 0s, ports: ["15432:5432"], command: httpd -f -p 5432 -h /www}
  web: {image: "site:1", stop_grace_period: 0s, $2}
volumes: {files: {}}
networks: {other: {}}
END
        "$ISOPOD" up --detach app db >up.log 2>&1 || cat up.log >&2
        await 'curl -fs 127.0.0.1:15432'
        "$ISOPOD" up --detach app >up.log 2>&1 || cat up.log >&2
        ;;
    # client ADDRESS [, FIELDS]: the same, with a `web` that ends unless it reaches the address.
    client)
        # shellcheck disable=SC2016
        script='wget -qO- http://$$DATABASE/ && exec sleep 999'
        sh "$0" service "environment: {DATABASE: '$2'}, command: [sh, -c, '$script']${3:-}"
        ;;
    # slow CONDITION: runs a database that takes its time, and a `web` that depends on it in this way.
    slow)
        rm -f app/go
        cat >app/compose.yaml <<END
services:
  db: {image: "site:1", stop_grace_period: 0s, volumes: [".:/app"], labels: {round: $2},
    command: sh -c 'until test -e /app/go; do sleep 0.2; done; exec httpd -f -p 5432 -h /www',
    healthcheck: {test: "nc 127.0.0.1 5432 </dev/null", interval: 500ms, retries: 999}}
  web: {image: "site:1", stop_grace_period: 0s, depends_on: {db: {condition: $2}},
    command: "sh -c 'wget -qO- http://db:5432/ && exec sleep 999'"}
END
        [ "$2" = service_started ] || touch app/go
        "$ISOPOD" up --detach app >up.log 2>&1 || cat up.log >&2
        [ -e app/go ] || "$ISOPOD" wait app-web-1 >/dev/null
        touch app/go
        ;;
    # needs NAME: runs a `web` that requires JWT_SECRET, with a variable of this name.
    needs)
        # shellcheck disable=SC2016
        script='test $$JWT_SECRET && exec sleep 999; echo "Error: Missing required environment variable: JWT_SECRET"; exit 1'
        sh "$0" service "environment: {$2: hunter2}, command: [sh, -c, '$script']"
        ;;
    # site SCRIPT: serves a CGI script as `back`, behind a `front` that looks its address up only once.
    site)
        mkdir -p app/back/cgi-bin app/front/cgi-bin
        printf '#!/bin/sh\n%s\n' "$2" >app/back/cgi-bin/index.cgi
        cat >app/front/cgi-bin/index.cgi <<'END'
#!/bin/sh
ip=$(cat /tmp/back)
printf 'GET / HTTP/1.0\r\n\r\n' | nc -w 2 "$ip" 80 && exit
echo "connect() failed while connecting to upstream, upstream: \"http://$ip:80/\"" >/proc/1/fd/2
printf 'HTTP/1.0 502 Bad Gateway\r\n\r\n'
END
        chmod +x app/*/cgi-bin/index.cgi
        cat >app/compose.yaml <<'END'
services:
  back: {image: "site:1", stop_grace_period: 0s, volumes: ["./back:/site"], command: httpd -f -h /site}
  front: {image: "site:1", stop_grace_period: 0s, volumes: ["./front:/site"], depends_on: [back],
    command: [sh, -c, 'ping -c 1 back | sed -n "1s/.*(\(.*\)).*/\1/p" >/tmp/back; exec httpd -f -h /site'],
    x-isopod: {domain: shop.localhost, port: 80}}
END
        "$ISOPOD" compose -f app/compose.yaml up --detach >up.log 2>&1 || cat up.log >&2
        ;;
    # flags PATTERN: waits until `status` fails a monitor with such a line.
    flags)
        PATTERN=$2
        export PATTERN
        # shellcheck disable=SC2016
        await '"$ISOPOD" status --check >said 2>&1; [ $? = 2 ] && grep -- "$PATTERN" said || { cat said; exit 1; }' >/dev/null
        ;;
    down) "$ISOPOD" down --volumes app >/dev/null 2>&1 ;;
    # shop [FIELDS [POD-FIELDS]]: runs the application on the cluster, with more fields for `web`.
    shop)
        for entry in "db 5432 5432" "web 80 8080"; do
            # shellcheck disable=SC2086
            set -- shop "${2:-}" "${3:-}" $entry
            container='' pod=''
            [ "$4" = db ] || container="env: [{name: DATABASE, value: 'db:5432'}], $2" pod=$3
            cat <<END
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: $4}
spec:
  replicas: 1
  selector: {matchLabels: {app: $4}}
  template:
    metadata: {labels: {app: $4}}
    spec: {terminationGracePeriodSeconds: 0, containers: [{name: c, image: "site:1",
      command: [sh, -c, "touch /www/started && exec httpd -f -p $6 -h /www"], $container}], $pod}
---
{apiVersion: v1, kind: Service, metadata: {name: $4}, spec: {selector: {app: $4}, ports: [{port: $5, targetPort: $6}]}}
END
        done | k apply -f - >/dev/null
        k get ingress web >/dev/null 2>&1 || k create ingress web --rule 'shop.localhost/*=web:80' >/dev/null
        ;;
    # twins PORT: runs a pod with one server on 8080, and another on this port.
    twins)
        pod twins "containers: [{name: app, image: 'site:1', command: [httpd, -f, -p, '8080']},
            {name: helper, image: 'site:1', command: [httpd, -f, -p, '$2']}]"
        ;;
    # secret ADDRESS: runs a pod that ends unless it reaches the address, which it gets from a Secret.
    secret)
        k create secret generic login --from-literal "DATABASE_URL=http://me:hunter2@$2/" --dry-run=client -o yaml | k apply -f - >/dev/null
        # shellcheck disable=SC2016
        pod client 'containers: [{name: c, image: "site:1", envFrom: [{secretRef: {name: login}}],
            command: [sh, -c, "timeout 9 wget -qO- $DATABASE_URL && exec sleep 999"]}]'
        ;;
    # tardy FIELDS: runs a pod that takes longer to start than its liveness probe allows.
    tardy)
        pod tardy "terminationGracePeriodSeconds: 1, containers: [{name: c, image: bb, command: [sh, -c, 'sleep 12; exec httpd -f -p 80'],
            livenessProbe: {tcpSocket: {port: 80}, periodSeconds: 2, timeoutSeconds: 30}, $2}]"
        ;;
    # names PATTERN: waits until the explanation has it.
    names)
        PATTERN=$2
        export PATTERN
        # shellcheck disable=SC2016
        await '"$ISOPOD" explain >said 2>&1; grep -- "$PATTERN" said || { cat said; exit 1; }' >/dev/null
        ;;
    # Waits until nothing is reported, apart from a full disk of the machine that runs the test. A rollout
    # or a start that is under way counts as a problem.
    clean)
        # shellcheck disable=SC2016
        await 'sleep 1; "$ISOPOD" explain -o json >said; jq -e "all(.object == \"disk\")" said || { cat said; exit 1; }' >/dev/null
        ;;
esac
