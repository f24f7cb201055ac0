# a program for each connection
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 80 tr a-z A-Z & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; echo a | nc 127.0.0.1 80; echo b | nc 127.0.0.1 80'
A
B
~ busybox: not in this build
~ gnu: not a tool of GNU

# who speaks with it
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 80 sh -c "echo \$PROTO \$TCPLOCALADDR \${TCPREMOTEADDR%:*}" & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; nc 127.0.0.1 80 </dev/null'
TCP 127.0.0.1:80 127.0.0.1
~ busybox: not in this build
~ gnu: not a tool of GNU

# without variables
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd -E 127.0.0.1 80 sh -c "echo x\$PROTO" & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; nc 127.0.0.1 80 </dev/null'
x
~ busybox: not in this build
~ gnu: not a tool of GNU

# what happens
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd -v 127.0.0.1 80 sh -c "exit 3" 2>e & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; nc 127.0.0.1 80 </dev/null; until grep -q "^tcpsvd: status 0" e; do sleep .01; done'; sed 's/:[0-9]* *$/:P/; s/start [0-9]*/start N/; s/end [0-9]*/end N/' e
tcpsvd: listening on 127.0.0.1:80, starting
tcpsvd: status 1/30
tcpsvd: start N 127.0.0.1:80-127.0.0.1:P
tcpsvd: end N exit 3
tcpsvd: status 0/30
~ busybox: not in this build
~ gnu: not a tool of GNU

# only one from the same address
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd -C 1:busy 127.0.0.1 80 cat & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; (echo a; sleep 600) | nc 127.0.0.1 80 >x & until [ -s x ]; do sleep .01; done; nc 127.0.0.1 80 </dev/null'
busy
\
~ busybox: not in this build
~ gnu: not a tool of GNU

# one after the other
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd -c 1 127.0.0.1 80 sh -c "echo in >>log; cat; echo out >>log" & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; for i in 1 2 3; do echo $i | nc 127.0.0.1 80 & p="$p $!"; done; wait $p' | sort; uniq log | wc -l
1
2
3
6
~ busybox: not in this build
~ gnu: not a tool of GNU

# a program that is not there
$ unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 80 nope 2>e & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; nc 127.0.0.1 80 </dev/null'; cat e
tcpsvd: can't execute 'nope': No such file or directory
~ busybox: not in this build
~ gnu: not a tool of GNU

# a taken port
$ unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; tcpsvd 127.0.0.1 80 cat 2>&1'
tcpsvd: can't bind to '127.0.0.1:80': Address already in use
? 111
~ busybox: not in this build
~ gnu: not a tool of GNU
