#!/bin/sh
# Stands in for each program of the shop's compose file, by the name that it is called with.
# An order is only its file, and the database stores nothing.

# Answers one HTTP request on standard input. A PUT stores its body as an order's file.
answer() {
    read -r method path _ || return
    length=0
    while IFS=$(printf ': \r') read -r name value _ && [ -n "$name" ]; do
        case $name in [Cc]ontent-[Ll]ength) length=$value ;; esac
    done

    cd /srv/uploads || return
    [ "$method" != PUT ] || head -c "$length" >"${path##*/}.txt" || return
    # Command substitution strips final newlines. The appended dot protects them, and is removed below.
    body=$(page && echo .) || return
    printf 'HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %s\r\n\r\n%s' $((${#body} - 1)) "${body%.}"
}

# Prints the body for $path.
page() {
    case $path in
    /) sed -n 's/^RELEASE = \(.*\)/{"release": \1}/p' /settings.py ;;
    # Turns the file names `./1.txt ./2.txt` into the JSON list `[1,2]`.
    /orders) echo ./* | sed 's/[^0-9 ]//g; s/ /,/g; s/.*/[&]/' ;;
    /uploads/*) cat "${path##*/}" ;;
    esac
}

# serve COMMAND...: runs it until a signal comes, and then lets open requests end.
serve() {
    trap 'sleep 5; exit 0' INT QUIT TERM
    "$@" &
    wait
}

case ${0##*/} in
# Under its own name, the script installs itself while the image is built.
programs.sh)
    /bin/busybox mkdir -p /etc /srv/uploads
    /bin/busybox --install -s /bin
    for name in answer curl gunicorn nginx pg_dumpall pg_isready psql python3 redis-cli redis-server start-postgres; do
        ln -s programs.sh /bin/$name
    done
    printf '%s:x:%s:0::/:\n' root 0 postgres 100 redis 101 shop 1000 >/etc/passwd
    chown shop /srv/uploads
    ;;
answer) answer ;;
curl) exec wget -qO- "http://127.0.0.1:${2##*:}" ;;
gunicorn) serve nc -ll -p 8000 -e answer ;;
nginx) serve nc -ll -p 8080 -e nc web 8000 ;;
pg_dumpall) echo 'dump complete' ;;
psql) grep ALTER ;;
python3) [ "$2" = django ] || serve sleep 999999 ;;
redis-server | start-postgres) serve sleep 999999 ;;
esac
