# the original's client fetches
$ mkdir w; seq 1000 >w/f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd w & until grep -q :0045 /proc/net/udp*; do sleep .01; done; /bin/busybox tftp -g -r f 127.0.0.1'; cmp f w/f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# with blocks of another size
$ mkdir w; seq 10000 >w/f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd w & until grep -q :0045 /proc/net/udp*; do sleep .01; done; /bin/busybox tftp -g -b 1000 -r f 127.0.0.1'; cmp f w/f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# and sends
$ mkdir w; seq 1000 >f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd -c w & until grep -q :0045 /proc/net/udp*; do sleep .01; done; /bin/busybox tftp -p -l f 127.0.0.1'; cmp f w/f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# -c still serves downloads
$ mkdir w; echo a >w/f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd -c w & until grep -q :0045 /proc/net/udp*; do sleep .01; done; tftp -g -r f 127.0.0.1'; cat f
a
~ busybox: not in this build
~ gnu: not a tool of GNU

# nothing new unless it is allowed
$ mkdir w; echo a >f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd w 2>/dev/null & until grep -q :0045 /proc/net/udp*; do sleep .01; done; tftp -p -l f 127.0.0.1 2>&1'; ls w
tftp: server error: (1) File not found
~ busybox: not in this build
~ gnu: not a tool of GNU

# nothing at all
$ mkdir w; echo a >f; echo b >w/f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd -r w 2>/dev/null & until grep -q :0045 /proc/net/udp*; do sleep .01; done; tftp -p -l f 127.0.0.1 2>&1'; cat w/f
tftp: server error: (2) Access violation
b
~ busybox: not in this build
~ gnu: not a tool of GNU

# nothing above the directory
$ mkdir w; echo secret >s; ln -s ../s w/l; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd w 2>/dev/null & until grep -q :0045 /proc/net/udp*; do sleep .01; done; for f in ../s l /../s; do tftp -g -l g -r $f 127.0.0.1 2>&1; done'; ls
tftp: server error: (1) File not found
tftp: server error: (1) File not found
tftp: server error: (1) File not found
s
w
~ busybox: not in this build
~ gnu: not a tool of GNU

# two clients at once
$ mkdir w; seq 20000 >w/f; unshare -rnpf sh -c 'ip link set lo up; udpsvd 127.0.0.1 69 tftpd w & until grep -q :0045 /proc/net/udp*; do sleep .01; done; tftp -g -l a -r f 127.0.0.1 & p=$!; tftp -g -l b -r f 127.0.0.1; wait $p'; cmp a w/f && cmp b w/f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# no socket
$ tftpd </dev/null 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: not a tool of GNU
