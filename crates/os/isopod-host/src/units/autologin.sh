#!/bin/sh
# The login program of `agetty --autologin`. The toolbox's `login -f` refuses an account without a
# password, which is what most configurations have.
set -eu
user=$ISOPOD_AUTOLOGIN
unset ISOPOD_AUTOLOGIN
chown -- "$user" "$(tty)"
echo "$(hostname) login: $user (automatic login)"
exec su -l -- "$user"
