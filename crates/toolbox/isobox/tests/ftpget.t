# a file
$ mkdir w; seq 1000 >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget 127.0.0.1 g f'; cmp g w/f && echo same
same
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# under its own name
$ mkdir w; echo hello >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget 127.0.0.1 f'; cat f
hello
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# to standard output
$ mkdir w; echo hello >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget 127.0.0.1 - f'
hello
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# the rest of a file
$ mkdir w; seq 1000 >w/f; seq 500 >f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget -c 127.0.0.1 f'; cmp f w/f && echo same
same
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# what the server says
$ mkdir w; echo hello >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget -v -u me -p x 127.0.0.1 f 2>&1' | cut -c 1-4 | tr -d '\n'
220 331 230 200 229 150 226 221 
\
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# a missing file
$ mkdir w; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget 127.0.0.1 f 2>&1'; ls
ftpget: unexpected server response to RETR: 550 No such file or directory
w
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# nobody listens
$ unshare -rn sh -c 'ip link set lo up; ftpget 127.0.0.1 f 2>&1'
ftpget: can't connect to remote host (127.0.0.1): Connection refused
? 1
~ gnu: not a tool of GNU

# too few words
$ ftpget 127.0.0.1 2>/dev/null
? 1
~ gnu: not a tool of GNU

# to a file that cannot seek
$ mkdir w; echo hello >w/f; mkfifo p; cat p & unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; ftpget 127.0.0.1 p f'; wait
hello
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU
