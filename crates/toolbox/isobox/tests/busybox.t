# its help is the overview
$ [ "$(busybox)" = "$(busybox --help busybox)" ] && busybox | tail -n 1 | grep -c .
1

$ busybox --help cat 2>&1 | grep Print
Print FILEs to stdout

$ busybox echo a b; busybox nope 2>&1
a b
nope: applet not found
? 127

$ busybox --list | grep -cx -e cat -e sh -e vi
3

$ busybox --list-full | grep -x -e bin/cat -e sbin/halt
bin/cat
sbin/halt

# Alpine's upgrade script for BusyBox spells it so
$ busybox --list-all | grep -x bin/cat
bin/cat

# links that do what their names say
$ mkdir d; busybox --install -s d; d/echo hello; [ "$(ls d | wc -l)" -ge 250 ] && echo all
hello
all

$ busybox --help nope 2>&1
nope: applet not found
? 127

$ cp "$(readlink -f "$(command -v busybox)")" busybox-1.2; ./busybox-1.2 echo a
a

$ busybox sh -c 'exit 4'
? 4

# existing names are left alone, and /proc is not needed
% root
$ mkdir -p r/bin r/sbin r/usr/bin r/usr/sbin; cp -L "$(command -v busybox)" r/bin; echo mine >r/bin/ls
$ for turn in 1 2; do chroot r /bin/busybox --install -s 2>&1; echo $?; done; readlink r/bin/mount; cat r/bin/ls
$ printf '#!/bin/busybox sh\ncd /usr; PATH=/nowhere; echo no proc | tr a-z A-Z\n' >r/init; chmod +x r/init; chroot r /init
0
0
/bin/busybox
mine
NO PROC
~ busybox: needs /proc for applets that are not on PATH
~ gnu: has no busybox

$ busybox $(yes busybox | head -n 30000) echo once
once
~ gnu: has no busybox
