# version 4 of RFC 9562
$ uuidgen | grep -c -E '^[0-9a-f]{8}-[0-9a-f]{4}-4[0-9a-f]{3}-[89ab][0-9a-f]{3}-[0-9a-f]{12}$'
1
~ busybox: since 1.38

# another one each time
$ { uuidgen; uuidgen -r; uuidgen --random; } | sort -u | wc -l
3
~ busybox: since 1.38

$ uuidgen x 2>/dev/null
? 1
~ busybox: since 1.38

$ uuidgen -z 2>/dev/null
? 1
~ busybox: since 1.38

$ uuidgen >/dev/full 2>/dev/null
? 1
~ busybox: since 1.38
