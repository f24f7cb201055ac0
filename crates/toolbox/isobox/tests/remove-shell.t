# removes whole lines only, and ignores shells that are not listed
% machine
$ printf '/bin/a\n/bin/ab\n/bin/a\n/bin/c\n' >/etc/shells; remove-shell /bin/a /bin/none; cat /etc/shells
/bin/ab
/bin/c
~ busybox: Debian's build lacks it
~ gnu: is a script that needs more of /etc
