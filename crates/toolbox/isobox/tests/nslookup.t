# addresses
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
Name:	a.example
Address: 192.0.2.1
|
Name:	a.example
Address: ::1
|
% python3
~ gnu: not a tool of GNU

# a mail server
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup -type=mx a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
a.example	mail exchanger = 10 mail.a.example
|
% python3
~ gnu: not a tool of GNU

# text
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup -type=txt a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
a.example	text = "hi"
a.example	text = "you"
|
% python3
~ busybox: shows the first part
~ gnu: not a tool of GNU

# the start of a zone
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup -type=soa a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
a.example
	origin = ns.a.example
	mail addr = root.a.example
	serial = 7
	refresh = 7
	retry = 7
	expire = 7
	minimum = 7
|
% python3
~ gnu: not a tool of GNU

# the name of an address
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup 192.0.2.1 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
1.2.0.192.in-addr.arpa	name = host.example
|
% python3
~ gnu: not a tool of GNU

# several types
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup -type=ns -type=cname a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
a.example	nameserver = ns.a.example
|
a.example	canonical name = b.example
|
% python3
~ busybox: another order
~ gnu: not a tool of GNU

# a service
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup -query=srv _http._tcp.a.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
_http._tcp.a.example	service = 1 2 80 www._http._tcp.a.example
|
% python3
~ gnu: not a tool of GNU

# no such name
$ S='import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);t=q[-3];d={1:b"\xc0\0\2\1",2:b"\2ns\xc0\x0c",5:b"\1b\xc0\x0e",12:b"\4host\7example\0",15:b"\0\n\4mail\xc0\x0c",16:b"\2hi\3you",6:b"\2ns\xc0\x0c\4root\xc0\x0c"+b"\0\0\0\7"*5,33:b"\0\1\0\2\0P\3www\xc0\x0c",28:bytes(15)+b"\1"}.get(t if b"nope" not in q else 0)
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if d else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0"+bytes([t])+b"\0\1\0\0\0<"+len(d).to_bytes(2,"big")+d if d else b""),a)'
$ unshare -rnpf sh -c 'ip link set lo up; python3 -c "$1" & until grep -q :0035 /proc/net/udp*; do sleep .01; done; nslookup nope.example 127.0.0.1' - "$S"
Server:		127.0.0.1
Address:	127.0.0.1:53
|
** server can't find nope.example: NXDOMAIN
|
** server can't find nope.example: NXDOMAIN
|
? 1
% python3
~ gnu: not a tool of GNU

# nobody answers
$ unshare -rn sh -c 'ip link set lo up; nslookup -timeout=1 -retry=1 a.example 127.0.0.1'
;; connection timed out; no servers could be reached
|
? 1
~ gnu: not a tool of GNU

# an unknown type
$ nslookup -type=xyz a.example 2>&1
nslookup: invalid query type "xyz"
? 1
~ gnu: not a tool of GNU

# no name
$ nslookup 2>/dev/null
? 1
~ gnu: not a tool of GNU

# a name with dots uses the search list, and misses before the hit are not shown
$ printf 'nameserver 127.0.0.1\nsearch ns.svc.test svc.test\noptions ndots:5\n' >/etc/resolv.conf
$ python3 -c 'import socket;s=socket.socket(2,2);s.bind(("127.0.0.1",53))
$ while 1:
$  q,a=s.recvfrom(512);hit=b"\3api\7default\3svc\4test\0" in q
$  s.sendto(q[:2]+(b"\x85\x80\0\1\0\1" if hit else b"\x85\x83\0\1\0\0")+bytes(4)+q[12:]+(b"\xc0\x0c\0\1\0\1\0\0\0<\0\4\xc0\0\2\1" if hit else b""),a)' &
$ until grep -q :0035 /proc/net/udp; do sleep .01; done
$ for name in api.default api.default. other.default; do nslookup -type=a $name >out; echo $?; grep -e Name -e find out; done
0
Name:	api.default.svc.test
1
** server can't find api.default: NXDOMAIN
1
** server can't find other.default.ns.svc.test: NXDOMAIN
** server can't find other.default.svc.test: NXDOMAIN
** server can't find other.default: NXDOMAIN
% machine python3
~ busybox: does not search for names with dots
~ gnu: not a tool of GNU
