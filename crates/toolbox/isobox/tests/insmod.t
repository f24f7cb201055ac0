$ insmod nonsense
? 1
! insmod: can't insert 'nonsense': No such file or directory
~ busybox: says 254

# the kernel does not take everything
% root
$ echo x >f.ko; insmod ./f.ko 2>/dev/null
? 1
~ busybox: has statuses of its own

$ insmod 2>/dev/null
? 1

# compressed ones are read first
% root
$ echo x >f.ko; gzip f.ko; insmod ./f.ko.gz 2>/dev/null; echo $?; echo x >g.ko.xz; insmod ./g.ko.xz 2>&1 | tail -n 1
1
insmod: ./g.ko.xz: decompression failed
~ busybox: has statuses of its own
~ gnu: says it differently

$ insmod -x 2>/dev/null
? 1
~ busybox: has statuses of its own
~ gnu: not there

$ : >f; insmod f 2>/dev/null
? 1
~ gnu: not there

$ insmod . 2>/dev/null
? 1
~ gnu: not there

% root setpriv
$ : >f.ko; /usr/bin/setpriv --reuid 65534 --clear-groups insmod f.ko 2>/dev/null
? 1
~ busybox: has statuses of its own
~ gnu: not there
