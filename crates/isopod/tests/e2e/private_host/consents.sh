# shellcheck shell=bash
# Plays the histories of consents.py with the seeds in SEEDS.
. "${BASH_SOURCE[0]%/*}/server.sh"
python3 -B "${BASH_SOURCE[0]%/*}/consents.py" "$RUNTIME" $SEEDS
