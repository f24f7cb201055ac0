# jobs of the machine's start run at once, as their user, with the variables above them
$ printf 'A=b\n@reboot echo "$A $USER $HOME $PWD $(id -un)" >/home/anna/out\n' | crontab -u anna -; crond; while [ ! -s /home/anna/out ]; do /bin/sleep 0.01; done; cat /home/anna/out
b anna /home/anna /home/anna anna
% machine
~ busybox: variables of its own choice only

# one command runs once for each of its lines
$ printf 'A=%s\n@reboot touch /run/ran-$A\n' shop wiki | crontab -; crond; for i in $(seq 1000); do [ -e /run/ran-shop ] && [ -e /run/ran-wiki ] && break; /bin/sleep 0.01; done; echo /run/ran-*
/run/ran-shop /run/ran-wiki
% machine
~ busybox: variables of its own choice only

# wrong lines are told
$ printf '61 * * * * x\n* * * * *\n@never y\n' >/var/spool/cron/crontabs/root; echo x >/var/spool/cron/crontabs/nobody2; crond -f -d 7 2>log & while ! grep -q nobody2 log || ! grep -q 'line 3' log; do /bin/sleep 0.01; done; kill $!; sed 's/ [0-9][^)]*)/)/' log | sort
crond: crond (isobox) started, log level 7
crond: ignoring file 'nobody2' (no such user)
crond: user root: line 1: bad time '61'
crond: user root: line 2: no command
crond: user root: line 3: unknown time '@never'
% machine
~ busybox: other words

# a file that is not root's could be anybody's
$ echo '@reboot touch /home/anna/out' >/var/spool/cron/crontabs/anna; chown 1000 /var/spool/cron/crontabs/anna; crond -f -d 8 2>log & while ! grep -q root log; do /bin/sleep 0.01; done; kill $!; grep -c 'ignoring' log; ls /home/anna
1
% machine
~ busybox: says nothing

# without root it runs the jobs of its own user, and names the files that it leaves out
$ mkdir /run/tabs; echo '@reboot id -un >/home/anna/out' >/run/tabs/anna; chown 1000 /run/tabs/anna; echo '@reboot true' >/run/tabs/root; su anna -c 'crond -f -d 8 -c /run/tabs & for i in $(seq 1000); do [ -s /home/anna/out ] && break; /bin/sleep 0.01; done; kill $!' 2>log; cat /home/anna/out; grep ignoring log
anna
crond: ignoring file 'root' (crond runs as another user)
% machine
~ busybox: cannot set the groups

# output goes to whom it should
$ printf '#!/bin/sh\ncat >/run/mail\n' >/run/sendmail; chmod +x /run/sendmail; printf 'MAILTO=anna@box\n@reboot echo hello; echo oops >&2\n' | crontab -; PATH=/run:$PATH crond; while [ ! -s /run/mail ]; do /bin/sleep 0.01; done; cat /run/mail
To: anna@box
Subject: cron: echo hello; echo oops >&2
|
hello
oops
% machine
~ busybox: waits for the next minute

$ crond -c /none 2>/dev/null
? 1
~ busybox: says so after it has gone into the background

# @reboot is once in the life of a machine
$ echo '@reboot echo x >>/run/out' | crontab -; crond; while [ ! -s /run/out ]; do /bin/sleep 0.01; done; kill "$(cat /run/crond.pid)"; while [ -e /run/crond.pid ]; do /bin/sleep 0.01; done; crond -f -d 8 2>log & while ! grep -q started log; do /bin/sleep 0.01; done; /bin/sleep 0.1; wc -l </run/out
1
% machine
~ busybox: its file stays

$ crond -x 2>/dev/null
? 1
~ gnu: not there

$ crond -l x 2>/dev/null
? 1
~ gnu: not there

# to a file
% machine
$ crond -L /run/log -l 0; until grep -qs started /run/log; do /bin/sleep 0.01; done; grep -c started /run/log
1
~ gnu: not there
