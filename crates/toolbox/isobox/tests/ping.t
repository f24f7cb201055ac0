# one answer
$ unshare -rn sh -c 'ip link set lo up; ping -c 1 127.0.0.1' | sed 's/[0-9.]* ms/T ms/; s/= .*/= T/'
PING 127.0.0.1 (127.0.0.1): 56 data bytes
64 bytes from 127.0.0.1: seq=0 ttl=64 time=T ms
|
--- 127.0.0.1 ping statistics ---
1 packets transmitted, 1 packets received, 0% packet loss
round-trip min/avg/max = T
~ gnu: not a tool of GNU

# several, fast, and how large
$ unshare -rn sh -c 'ip link set lo up; ping -c 3 -i 0.01 -s 100 127.0.0.1' | sed 's/time.*//; s/= .*/= T/'
PING 127.0.0.1 (127.0.0.1): 100 data bytes
108 bytes from 127.0.0.1: seq=0 ttl=64 
108 bytes from 127.0.0.1: seq=1 ttl=64 
108 bytes from 127.0.0.1: seq=2 ttl=64 
|
--- 127.0.0.1 ping statistics ---
3 packets transmitted, 3 packets received, 0% packet loss
round-trip min/avg/max = T
~ gnu: not a tool of GNU

# only a summary
$ unshare -rn sh -c 'ip link set lo up; ping -q -c 2 -A 127.0.0.1' | sed 's/= .*/= T/'
PING 127.0.0.1 (127.0.0.1): 56 data bytes
|
--- 127.0.0.1 ping statistics ---
2 packets transmitted, 2 packets received, 0% packet loss
round-trip min/avg/max = T
~ gnu: not a tool of GNU

# nobody answers
$ unshare -rn sh -c 'ip link set lo up; ip link add e0 type bridge; ip link set e0 up; ip addr add 10.0.0.1/24 dev e0; ping -c 1 -W 1 10.0.0.2'
PING 10.0.0.2 (10.0.0.2): 56 data bytes
|
--- 10.0.0.2 ping statistics ---
1 packets transmitted, 0 packets received, 100% packet loss
? 1
~ gnu: not a tool of GNU

# no way
$ unshare -rn sh -c 'ip link set lo up; ping -c 1 10.0.0.2 2>&1' | tail -n 1
ping: sendto: Network is unreachable
~ gnu: not a tool of GNU

# an unknown host
$ ping -c 1 no-such-host.invalid 2>&1
ping: bad address 'no-such-host.invalid'
? 1
~ gnu: not a tool of GNU

# until a time
$ unshare -rn sh -c 'ip link set lo up; ping -q -w 2 -i 1.1 127.0.0.1' | grep -c ' 0% packet loss'
1
~ gnu: not a tool of GNU

# a short packet has no time in it
$ unshare -rn sh -c 'ip link set lo up; ping -c 1 -s 0 127.0.0.1'
PING 127.0.0.1 (127.0.0.1): 0 data bytes
8 bytes from 127.0.0.1: seq=0 ttl=64
|
--- 127.0.0.1 ping statistics ---
1 packets transmitted, 1 packets received, 0% packet loss
~ gnu: not a tool of GNU

# the hop limit
$ unshare -rn sh -c 'ip link set lo up; ping -c 1 -t 7 127.0.0.1' | grep -o 'ttl=.*' | cut -d ' ' -f 1
ttl=64
~ gnu: not a tool of GNU

# IPv6
$ unshare -rn sh -c 'ip link set lo up; ping -6 -c 1 ::1' | sed 's/time.*//; s/= .*/= T/'
PING ::1 (::1): 56 data bytes
64 bytes from ::1: seq=0 ttl=64 
|
--- ::1 ping statistics ---
1 packets transmitted, 1 packets received, 0% packet loss
round-trip min/avg/max = T
~ gnu: not a tool of GNU

# from an address
$ unshare -rn sh -c 'ip link set lo up; ping -q -c 1 -I 127.0.0.2 127.0.0.1' | head -n 1
PING 127.0.0.1 (127.0.0.1) from 127.0.0.2: 56 data bytes
~ gnu: not a tool of GNU

# a TTL that the kernel refuses
$ unshare -rn sh -c 'ip link set lo up; ping -c 1 -t 0 127.0.0.1' 2>/dev/null
? 1
~ busybox: takes 0 for no TTL
~ gnu: not a tool of GNU
