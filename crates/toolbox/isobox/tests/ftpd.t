# the original's client fetches
$ mkdir w; seq 1000 >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; /bin/busybox ftpget 127.0.0.1 g f'; cmp g w/f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# and sends
$ mkdir w; seq 1000 >f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd -w w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; /bin/busybox ftpput 127.0.0.1 g f'; cmp w/g f && echo same
same
~ busybox: not in this build
~ gnu: not a tool of GNU

# curl lists a directory
$ mkdir -p w/d; echo a >w/d/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s ftp://127.0.0.1/d/ | awk "{print \$5, \$NF}"; curl -sl ftp://127.0.0.1/' | tr -d '\r'
 4
2 f
d
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# and fetches a part
$ mkdir w; echo 0123456789 >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -r 5- ftp://127.0.0.1/f'
56789
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# renames, makes and removes
$ mkdir w; echo a >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd -w w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -o /dev/null -Q "RNFR f" -Q "RNTO g" -Q "MKD d" ftp://127.0.0.1/; ls w; curl -s -o /dev/null -Q "DELE g" -Q "RMD d" ftp://127.0.0.1/; ls w'
d
g
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# an upload without PASV leaves the file alone
$ mkdir w; echo a >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd -w w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -o /dev/null -Q "STOR f" ftp://127.0.0.1/'; cat w/f
a
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# an offset that is no number is refused
$ mkdir w; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -o /dev/null -Q "REST x" ftp://127.0.0.1/; echo $?'
21
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# a failed download leaves no offset for the next one
$ mkdir w; echo whole >w/a; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -Q "REST 2" -Q "*RETR gone" ftp://127.0.0.1/a'
whole
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# lists a directory with a space in its name
$ mkdir -p 'w/a b'; touch 'w/a b/f'; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -sl --ftp-method nocwd ftp://127.0.0.1/a%20b/' | tr -d '\r'
f
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# lists a single file
$ mkdir -p w/d; echo a | tee w/d/f >w/d/g; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -s -X "LIST d/f" ftp://127.0.0.1/' | tr -d '\r' | awk '{print $5, $NF}'
2 f
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# size and date
$ mkdir w; echo a >w/f; touch -d @1000000000 w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; curl -sI ftp://127.0.0.1/f' | tr -d '\r'
Last-Modified: Sun, 09 Sep 2001 01:46:40 GMT
Content-Length: 2
Accept-ranges: bytes
% curl
~ busybox: not in this build
~ gnu: not a tool of GNU

# nothing above the directory
$ mkdir w; echo secret >s; ln -s ../s w/l; ln -s / w/r; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w 2>/dev/null & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; for f in ../s l r/etc/passwd; do ftpget 127.0.0.1 - $f 2>/dev/null; echo $?; done'
1
1
1
~ busybox: not in this build
~ gnu: not a tool of GNU

# no socket
$ ftpd </dev/null 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: not a tool of GNU
