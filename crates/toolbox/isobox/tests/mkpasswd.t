$ mkpasswd -m sha256 QWErty 1234567890123456
$5$1234567890123456$5DxfOCmU4vRhtzfsbdK.6wSGMwwVbac7ZkWwusb8Si7

$ mkpasswd --method=md5 --salt=ab secret
$1$ab$dslkcXxVH.x8LwW1W/oAB/

$ echo secret | mkpasswd -s -m md5 -S ab
$1$ab$dslkcXxVH.x8LwW1W/oAB/
~ busybox: ignores -s but reads anyway

# rounds
$ mkpasswd -m sha256 -R 99999 -S 1234567890123456 QWErty
$5$rounds=99999$1234567890123456$aYellycJGZM6AKyVzaQsSrDBdTixubtMnM6J.MN0xM8
~ busybox: no -R

# at a terminal it asks
$ mkpasswd -m md5 -S ab
& Password: -> secret
Password: 
$1$ab$dslkcXxVH.x8LwW1W/oAB/
~ busybox: shows what is typed too early

$ mkpasswd -m nonsense x 2>/dev/null
? 1
~ gnu: another form or status
~ busybox: takes any method

$ mkpasswd -m sha512 QWErty 1234567890123456 | cut -c 1-20
$6$1234567890123456$
~ gnu: another form or status

$ mkpasswd x | grep -c '^[$./0-9A-Za-z]*$'
1
~ gnu: another form or status

$ for m in sha-256 SHA-512 sha512crypt md5crypt; do mkpasswd -m $m -S salt pw | cut -c 1-3; done
$5$
$6$
$6$
$1$
~ busybox: reads only the start of the name
~ gnu: is not installed
