#!/bin/sh
# Runs cases.py on a new cluster.
here=$(dirname "$0")
# shellcheck source=cluster.sh
. "$here/cluster.sh"
on a /usr/bin/python3 "$here/cases.py" "$@"
