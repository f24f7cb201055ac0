# a file, quietly to standard output
$ echo hello >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q -O - http://127.0.0.1/f'
hello
~ gnu: not a tool of GNU

# saved under its name
$ mkdir w; echo hello >w/f.txt; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q http://127.0.0.1/f.txt'; cat f.txt
hello
~ gnu: not a tool of GNU

# a directory's page is index.html
$ mkdir w; echo page >w/index.html; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q http://127.0.0.1/'; cat index.html
page
~ gnu: not a tool of GNU

# what it says
$ mkdir w; echo hello >w/f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget http://127.0.0.1/f 2>&1'
Connecting to 127.0.0.1 (127.0.0.1:80)
saving to 'f'
f                    100% |********************************|     6  0:00:00 ETA
'f' saved
~ gnu: not a tool of GNU

# an existing file is not written over
$ echo old >f; mkdir w; echo new >w/f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q http://127.0.0.1/f 2>&1'; echo $?; cat f
wget: can't open 'f': File exists
1
old
~ gnu: not a tool of GNU

# unless it is named
$ echo old >f; mkdir w; echo new >w/f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -O f http://127.0.0.1/f 2>&1'; cat f
new
~ gnu: not a tool of GNU

# several files into one
$ mkdir w; echo a >w/a; echo b >w/b; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -O all http://127.0.0.1/a http://127.0.0.1/b'; cat all
a
b
~ gnu: not a tool of GNU

# into a directory
$ mkdir w d; echo a >w/a; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -P d http://127.0.0.1/a'; cat d/a
a
~ gnu: not a tool of GNU

# the rest of a file
$ mkdir w; seq 1000 >w/f; seq 500 >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -c http://127.0.0.1/f'; cmp f w/f && echo same
same
~ gnu: not a tool of GNU

# a file that is there whole
$ mkdir w; seq 1000 >w/f; cp w/f f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -c http://127.0.0.1/f'; cmp f w/f && echo same
same
~ busybox: fails, and a loop that waits for success never ends
~ gnu: not a tool of GNU

# a server that does not know ranges
$ mkdir w; seq 1000 >w/f; seq 500 >f; unshare -rnpf sh -c 'ip link set lo up; printf "HTTP/1.1 200 OK\r\n\r\n" >r; seq 1000 >>r; nc -l -p 80 <r >q & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; wget -q -c http://127.0.0.1/f; wait'; cmp f w/f && echo same; grep Range q | tr -d '\r'
same
Range: bytes=1892-
~ busybox: its nc ends with its input
~ gnu: not a tool of GNU

# a missing file
$ unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget http://127.0.0.1/x 2>&1'; ls
Connecting to 127.0.0.1 (127.0.0.1:80)
wget: server returned error: HTTP/1.1 404 Not Found
~ gnu: not a tool of GNU

# nobody listens
$ unshare -rn sh -c 'ip link set lo up; wget http://127.0.0.1/x 2>&1'
Connecting to 127.0.0.1 (127.0.0.1:80)
wget: can't connect to remote host (127.0.0.1): Connection refused
? 1
~ gnu: not a tool of GNU

# an unknown host
$ wget http://no-such-host.invalid/x 2>&1
wget: bad address 'no-such-host.invalid'
? 1
~ gnu: not a tool of GNU

# the server's answer
$ echo hello >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q -S -O /dev/null http://127.0.0.1/f 2>&1' | grep -v 'Date\|Modified\|ETag\|Connection'
  HTTP/1.1 200 OK
  Accept-Ranges: bytes
  Content-Length: 6
  
~ gnu: not a tool of GNU

# only whether it is there
$ echo hello >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget --spider http://127.0.0.1/f 2>&1; wget -q --spider http://127.0.0.1/x 2>/dev/null; echo $?'
Connecting to 127.0.0.1 (127.0.0.1:80)
remote file exists
1
~ gnu: not a tool of GNU

# posted data, headers of one's own, the name of the client
$ mkdir -p cgi-bin; printf '#!/bin/sh\necho; echo $REQUEST_METHOD $CONTENT_TYPE $HTTP_X_A $HTTP_USER_AGENT; cat\n' >cgi-bin/x; chmod +x cgi-bin/x; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q -O - --header "X-A: b" -U me --post-data a=b http://127.0.0.1/cgi-bin/x'
POST application/x-www-form-urlencoded b me
a=b
\
~ gnu: not a tool of GNU

# a posted file
$ mkdir -p cgi-bin; printf '#!/bin/sh\necho; cat\n' >cgi-bin/x; chmod +x cgi-bin/x; echo content >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q -O - --post-file f http://127.0.0.1/cgi-bin/x'
content
~ gnu: not a tool of GNU

# a redirection
$ mkdir d; echo hello >d/index.html; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q -O - http://127.0.0.1/d'
hello
~ gnu: not a tool of GNU

# redirections without end
$ mkdir -p cgi-bin; printf '#!/bin/sh\nprintf "Status: 302 Found\\r\\nLocation: /cgi-bin/x\\r\\n\\r\\n"\n' >cgi-bin/x; chmod +x cgi-bin/x; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; wget -q http://127.0.0.1/cgi-bin/x 2>&1'
wget: too many redirections
? 1
~ gnu: not a tool of GNU

# a user and a password
$ mkdir a; echo secret >a/f; echo /a:me:pass >c; unshare -rnpf sh -c 'ip link set lo up; httpd -c c -p 127.0.0.1:80 -h .; wget -q -O - http://me:pass@127.0.0.1/a/f; wget -q -O - http://me:wrong@127.0.0.1/a/f 2>/dev/null; echo $?'
secret
1
~ gnu: not a tool of GNU

# chunks
$ unshare -rnpf sh -c 'ip link set lo up; printf "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n7;x=y\r\n world\n\r\n0\r\n\r\n" >r; nc -l -p 80 <r >/dev/null & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; wget -q -O - http://127.0.0.1/'
hello world
~ gnu: not a tool of GNU

# a transfer that is cut off
$ unshare -rnpf sh -c 'ip link set lo up; printf "HTTP/1.1 200 OK\r\nContent-Length: 100\r\n\r\nhello" >r; nc -l -p 80 <r >/dev/null & until grep -q :0050 /proc/net/tcp*; do sleep .01; done; wget -q -O /dev/null http://127.0.0.1/ 2>&1'
wget: connection closed prematurely
? 1
~ busybox: adds the number of an error that was none
~ gnu: not a tool of GNU

# by a proxy
$ mkdir w; unshare -rnpf sh -c 'ip link set lo up; printf "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nhi\n" >r; nc -l -p 81 <r >q & until grep -q :0051 /proc/net/tcp*; do sleep .01; done; http_proxy=127.0.0.1:81 wget -q -O - http://a.example/b; wait; head -n 1 q' | tr -d '\r'
hi
GET http://a.example/b HTTP/1.1
~ gnu: not a tool of GNU

# not by a proxy
$ echo hi >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; http_proxy=127.0.0.1:81 wget -q -Y off -O - http://127.0.0.1/f'
hi
~ gnu: not a tool of GNU

# a host that the proxy is not for
$ echo hi >f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h .; http_proxy=127.0.0.1:81 no_proxy=x,127.0.0.1 wget -q -O - http://127.0.0.1/f'
hi
~ busybox: does not know no_proxy
~ gnu: not a tool of GNU

# messages in a file
$ unshare -rn sh -c 'ip link set lo up; wget -o log http://127.0.0.1/x'; cat log
Connecting to 127.0.0.1 (127.0.0.1:80)
wget: can't connect to remote host (127.0.0.1): Connection refused
~ gnu: not a tool of GNU

# a large file arrives whole
$ mkdir w; head -c 3000000 /dev/urandom >w/f; unshare -rnpf sh -c 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q http://127.0.0.1/f'; cmp f w/f && echo same
same
~ gnu: not a tool of GNU

# by FTP
$ mkdir w; echo hello >w/f; unshare -rnpf sh -c 'ip link set lo up; tcpsvd 127.0.0.1 21 ftpd w & until grep -q :0015 /proc/net/tcp*; do sleep .01; done; wget -q -O - ftp://127.0.0.1/f'
hello
~ busybox: no ftpd in this build
~ gnu: not a tool of GNU

# a certificate that an authority in a file vouches for
$ openssl req -x509 -newkey rsa:2048 -nodes -keyout k -out c -days 2 -subj /CN=localhost -addext subjectAltName=DNS:localhost 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; echo hello >f; openssl s_server -accept 127.0.0.1:443 -cert c -key k -WWW >/dev/null 2>&1 & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; wget -q -O - --ca-certificate c https://localhost/f; SSL_CERT_FILE=c wget -q -O - https://localhost/f'
hello
hello
% openssl
~ busybox: checks no certificates by itself
~ gnu: not a tool of GNU

# a certificate that nobody vouches for
$ openssl req -x509 -newkey rsa:2048 -nodes -keyout k -out c -days 2 -subj /CN=localhost -addext subjectAltName=DNS:localhost 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; echo hello >f; openssl s_server -accept 127.0.0.1:443 -cert c -key k -WWW >/dev/null 2>&1 & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; wget -q -O - https://localhost/f 2>&1 | grep -c certificate; wget -q -O - --no-check-certificate https://localhost/f'
1
hello
% openssl
~ busybox: checks no certificates by itself
~ gnu: not a tool of GNU

# a certificate for another name
$ openssl req -x509 -newkey rsa:2048 -nodes -keyout k -out c -days 2 -subj /CN=other -addext subjectAltName=DNS:other 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; echo hello >f; openssl s_server -accept 127.0.0.1:443 -cert c -key k -WWW >/dev/null 2>&1 & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; wget -q -O - --ca-certificate c https://localhost/f 2>&1 | grep -c "not valid for name"'
1
% openssl
~ busybox: checks no certificates by itself
~ gnu: not a tool of GNU

# no list of authorities
$ unshare -rnpf sh -c 'ip link set lo up; nc -l -p 443 >/dev/null & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; SSL_CERT_FILE=/nope wget -q https://localhost/ 2>&1'
wget: /nope: No such file or directory
? 1
~ busybox: checks no certificates by itself
~ gnu: not a tool of GNU

# what is no address
$ wget gopher://a/ 2>&1
wget: not an http or ftp url: gopher://a/
? 1
~ gnu: not a tool of GNU

# no address at all
$ wget 2>/dev/null
? 1
~ gnu: not a tool of GNU

# -nc and --no-clobber skip an existing file, also that of -O
$ echo old >f; mkdir w; echo new >w/f; echo new >w/g; unshare -rnpf sh -ec 'ip link set lo up; httpd -p 127.0.0.1:80 -h w; wget -q -nc http://127.0.0.1/f http://127.0.0.1/g; wget --no-clobber -O f http://127.0.0.1/g 2>&1'; echo $?; cat f g
File 'f' already there; not retrieving.
0
old
new
~ busybox: ignores the option
~ gnu: not a tool of GNU
