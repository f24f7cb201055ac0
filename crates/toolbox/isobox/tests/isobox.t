$ isobox echo a
a
~ busybox: not in this build
~ gnu: not there

$ isobox --list | sort -c && isobox --list | grep -cx -e isobox -e busybox
2
~ busybox: not in this build
~ gnu: not there

$ isobox --list-full | grep -c -v -E '^(usr/)?s?bin/'
0
? 1
~ busybox: not in this build
~ gnu: not there

# an applet that has moved keeps its former path
$ isobox --list-full | grep '/nologin$'
sbin/nologin
usr/sbin/nologin
~ busybox: not in this build
~ gnu: not there

$ isobox nope 2>&1
nope: applet not found
? 127
~ busybox: not in this build
~ gnu: not there

$ isobox --help nope 2>&1
nope: applet not found
? 127
~ busybox: not in this build
~ gnu: not there

$ isobox --help true | tail -n +3 | head -n 1
Usage: true 
~ busybox: not in this build
~ gnu: not there

# hard links to all in a directory
$ mkdir d; isobox --install d 2>/dev/null || isobox --install -s d; d/seq 2
1
2
~ busybox: not in this build
~ gnu: not there

$ isobox | grep -c 'Currently defined functions:'
1
~ busybox: not in this build
~ gnu: not there

$ isobox --install a b 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: not there

$ isobox --list >/dev/full 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: not there

# privileges that cannot be dropped end the process: here the real user ID is not mapped
% root setpriv
$ /usr/bin/setpriv --ruid 7 /usr/bin/unshare -r "$(command -v id)" 2>&1; echo $?
can't drop privileges: can't set 'user and group IDs': Invalid argument
1
~ busybox: words it differently
~ gnu: has no privileges to drop
