$ setuidgid anna id
uid=1000(anna) gid=1000(anna) groups=1000(anna)
% machine
~ busybox: not in this build

$ setuidgid nobody2 true 2>/dev/null
? 111
~ busybox: not in this build

% machine
$ setuidgid nobody sh -c 'id -u; id -g; id -G'
65534
65534
65534
~ busybox: not in this build
~ gnu: not there

$ setuidgid 2>/dev/null
? 111
~ busybox: not in this build
~ gnu: not there

$ setuidgid root 2>/dev/null
? 111
~ busybox: not in this build
~ gnu: not there

% root
$ setuidgid root sh -c 'exit 3'
? 3
~ busybox: not in this build
~ gnu: not there

% root
$ setuidgid root no-such-program 2>/dev/null
? 127
~ busybox: not in this build
~ gnu: not there

# who is not root cannot become another
% machine setpriv
$ /usr/bin/setpriv --reuid 1000 --clear-groups setuidgid nobody id 2>&1 | head -n 1
setuidgid: can't set 'user and group IDs': Operation not permitted
~ busybox: not in this build
~ gnu: not there
