#!/bin/sh
# The program of every service in compare.py. Its argument is `start`, or `check` for the health check.
# Without an argument, it is the CGI script that answers a request.
#
#   NAME, VERSION   the service and its release
#   FAULT           `crash` exits at once, and `sick` fails its checks and requests
#   NEEDS           its backends. If one is down, the service exits at its start, or answers 502 once it runs.
#   SCHEMA, STORE   the schema version to which it migrates the data of the service STORE. Newer data is refused.
#   DELAY           the seconds until it listens, or until it ends if it is a JOB

# has_fault FAULT: a fault comes from the compose file, or from an accident outside of it.
# An accident is the file /accidents/NAME-FAULT, which holds the last version that it affects.
has_fault() {
    [ "${FAULT:-}" = "$1" ] && return
    [ -e "/accidents/$NAME-$1" ] && read -r last <"/accidents/$NAME-$1" && [ "$VERSION" -le "$last" ]
}

ask() { wget -q -O /dev/null "http://$1"; }
has_backends() { for backend in ${NEEDS:-}; do ask "$backend/" || return; done; }
die() { echo "$*" && exit 1; }

# migrate KIND SCHEMA: creates a marker file for each version up to SCHEMA. Fails if the data is newer.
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
