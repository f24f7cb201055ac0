# a page by hand
$ openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost -keyout k -out c -addext subjectAltName=DNS:localhost 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; openssl s_server -quiet -accept 127.0.0.1:443 -key k -cert c -www >/dev/null 2>&1 & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; printf "GET / HTTP/1.0\r\n\r\n" | SSL_CERT_FILE=c ssl_client localhost 2>&1 | head -n 1 | tr -d "\r"'
HTTP/1.0 200 ok
% openssl
~ busybox: verifies nothing
~ gnu: not a tool of GNU

# a stranger
$ openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=localhost -keyout k -out c -addext subjectAltName=DNS:localhost 2>/dev/null; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=other -keyout k2 -out c2 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; openssl s_server -quiet -accept 127.0.0.1:443 -key k -cert c -www >/dev/null 2>&1 & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; printf "GET / HTTP/1.0\r\n\r\n" | SSL_CERT_FILE=c2 ssl_client localhost 2>&1'
ssl_client: TLS handshake with localhost failed: the certificate is not signed by a trusted CA
? 1
% openssl
~ busybox: verifies nothing
~ gnu: not a tool of GNU

# nobody there
$ unshare -rn ssl_client 127.0.0.1 </dev/null 2>/dev/null
? 1
~ gnu: not a tool of GNU

$ ssl_client 2>/dev/null
? 1
~ gnu: not there

$ ssl_client -x localhost 2>/dev/null
? 1
~ gnu: not there

$ unshare -rn ssl_client no-such-host.invalid </dev/null 2>/dev/null
? 1
~ gnu: not there

# what speaks no TLS
$ unshare -rnpf sh -c 'ip link set lo up; echo hello | nc -l -p 443 >/dev/null & until grep -q :01BB /proc/net/tcp*; do sleep .01; done; ssl_client localhost </dev/null 2>/dev/null'
? 1
~ gnu: not there

# another port and another name, and nothing checked
% openssl
$ openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=other -keyout k -out c 2>/dev/null; unshare -rnpf sh -c 'ip link set lo up; openssl s_server -quiet -accept 127.0.0.1:99 -key k -cert c -www >/dev/null 2>&1 & until grep -q :0063 /proc/net/tcp*; do sleep .01; done; printf "GET / HTTP/1.0\r\n\r\n" | ssl_client --no-check-certificate -n other 127.0.0.1:99 2>&1 | head -n 1 | tr -d "\r"'
HTTP/1.0 200 ok
~ busybox: verifies nothing, and has no such option
~ gnu: not there
