#!/bin/sh
# The program of every service in compare.py. Its first argument is `start`, `check` or none, for a request.
#
#   NAME, VERSION   the service and its release
#   FAULT           `crash` exits at once, and `sick` fails its checks and requests
#   NEEDS           the services without which it exits at its start, and answers 502 later
#   SCHEMA, STORE   the format to which it migrates the data of the service STORE. It refuses a later one.
#   DELAY           the seconds until it listens, or until it ends if it is a JOB

# /accidents/NAME-FAULT holds the last version that has this fault for a cause outside the compose file.
has_fault() {
    [ "${FAULT:-}" = "$1" ] && return
    [ -e "/accidents/$NAME-$1" ] && read -r last <"/accidents/$NAME-$1" && [ "$VERSION" -le "$last" ]
}

ask() { wget -q -O /dev/null "http://$1"; }
has_backends() { for backend in ${NEEDS:-}; do ask "$backend/" || return; done; }
die() { echo "$*" && exit 1; }

# migrate OWNER SCHEMA
migrate() {
    [ ! -e "/data/$1.$(($2 + 1))" ] || return
    for schema in $(seq "$2"); do : >"/data/$1.$schema"; done
}

answer() {
    if has_fault sick; then
        echo 500 Sick
    elif [ -n "${QUERY_STRING:-}" ] && ! migrate tables "$QUERY_STRING"; then
        echo 409 Conflict
    elif ! has_backends 2>/dev/null; then
        echo 502 Bad Gateway
    else
        echo 200 OK
    fi
}

case ${1:-} in
start)
    rm -f /listening
    ! has_fault crash || die "crashed"
    has_backends || die "a backend is missing"
    case ${STORE:-} in
    '') ;;
    "$NAME") migrate files "${SCHEMA:?}" || die "the files are too new" ;;
    *) ask "$STORE/?$SCHEMA" || die "the tables are too new" ;;
    esac
    sleep "${DELAY:-0}"
    [ -z "${JOB:-}" ] || exit 0
    : >/listening
    exec httpd -f -h /srv
    ;;
check) [ -e /listening ] && ! has_fault sick ;;
*) printf 'Status: %s\r\nContent-Length: %s\r\n\r\n%s' "$(answer)" "${#VERSION}" "$VERSION" ;;
esac
