$ cryptpw -m des QWErty '123456789012345678901234567890'
12MnB3PqfVbMA
~ busybox: not in this build

$ cryptpw -m des QWErty zz
zzIZaaXWOkxVk
~ busybox: not in this build

$ cryptpw -m md5 secret ab
$1$ab$dslkcXxVH.x8LwW1W/oAB/
~ busybox: not in this build

$ cryptpw -m sha256 QWErty '123456789012345678901234567890'
$5$1234567890123456$5DxfOCmU4vRhtzfsbdK.6wSGMwwVbac7ZkWwusb8Si7
~ busybox: not in this build

$ cryptpw -m sha256 QWErty 'rounds=99999$123456789012345678901234567890'
$5$rounds=99999$1234567890123456$aYellycJGZM6AKyVzaQsSrDBdTixubtMnM6J.MN0xM8
~ busybox: not in this build

$ cryptpw -m sha512 QWErty '123456789012345678901234567890'
$6$1234567890123456$KB7QqxFyqmJSWyQYcCuGeFukgz1bPQoipWZf7.9L7z3k8UNTXa6UikbKcUGDc2ANn7DOGmDaroxDgpK16w/RE0
~ busybox: not in this build

# from standard input
$ echo secret | cryptpw -m md5 -S ab
$1$ab$dslkcXxVH.x8LwW1W/oAB/
~ busybox: not in this build

# from another descriptor
$ echo secret >p; cryptpw -m md5 -S ab -P 3 3<p
$1$ab$dslkcXxVH.x8LwW1W/oAB/
~ busybox: not in this build

# a salt of its own each time, SHA-512 unless asked otherwise
$ a=$(cryptpw x); b=$(cryptpw x); [ "$a" != "$b" ] && echo "$a" | cut -c 1-3; echo "$a" | awk '{ print length }'
$6$
106
~ busybox: not in this build

# openssl agrees
$ [ "$(cryptpw -m sha512 'a long pässword, longer than a block of either digest, and then some more of it, and more' salt)" = "$(openssl passwd -6 -salt salt 'a long pässword, longer than a block of either digest, and then some more of it, and more')" ] && echo same
same
~ busybox: not in this build

# a method that is none
$ cryptpw -m rot13 x 2>/dev/null
? 1
~ busybox: not in this build

# a salt that names its method
$ cryptpw x '$5$salt'
$5$salt$eC8iHMk0B/acxRGi4idWiCK/.xXHLUsxovn4V591t3.
~ busybox: not in this build
