# shellcheck shell=bash
# Plays the histories of consents.py with the seeds in SEEDS.
# shellcheck disable=SC1091
. "${BASH_SOURCE[0]%/*}/server.sh"
# shellcheck disable=SC2086
python3 -B "${BASH_SOURCE[0]%/*}/consents.py" "$RUNTIME" $SEEDS
