# a user, a group, a home
$ mkdir /etc/skel; echo hello >/etc/skel/.profile; adduser -D -g "New One" -s /bin/sh new; grep new /etc/passwd /etc/group; grep -c '^new:!:[0-9]*:0:99999:7:::$' /etc/shadow; ls -lA /home/new | tail -n 1 | awk '{ print $1, $3, $4, $9 }'; stat -c '%A %U' /home/new
/etc/passwd:new:x:1001:1001:New One:/home/new:/bin/sh
/etc/group:new:x:1001:
1
-rw-r--r-- new new .profile
drwxr-sr-x new
% machine
~ busybox: not in this build

# the system's users have small numbers, no shell, and the group nogroup
$ adduser -S -D -H daemon1; adduser -S -D -H -G staff -h /srv daemon2; grep daemon /etc/passwd; grep staff /etc/group
daemon1:x:100:65534:Linux User,,,:/home/daemon1:/sbin/nologin
daemon2:x:101:50:Linux User,,,:/srv:/sbin/nologin
staff:x:50:daemon2
% machine
~ busybox: not in this build

# a wished number
$ adduser -D -H -u 500 -s /bin/sh a; adduser -D -H -u 500 b 2>/dev/null; echo $?; grep ^a: /etc/passwd
1
a:x:500:500:Linux User,,,:/home/a:/bin/sh
% machine
~ busybox: not in this build

# names that are taken or none
$ adduser -D -H anna; adduser -D -H 'a:b'; adduser -D -H -- -x; adduser -D -H -G none x; grep -c . /etc/passwd
! adduser: user 'anna' in use
! adduser: illegal character with code 58 at position 1
! adduser: illegal character with code 45 at position 0
! adduser: unknown group none
3
% machine
~ busybox: not in this build

# an existing user joins an existing group
$ adduser anna staff; adduser anna staff; grep staff /etc/group
staff:x:50:anna
% machine
~ busybox: not in this build

# the old files stay, permissions too, and no other file does
$ cp /etc/passwd old; adduser -D -H new; cmp old /etc/passwd-; stat -c '%a %n' /etc/shadow /etc/passwd; ls -A /etc | grep -v '^\.pwd\.lock$' | tr '\n' ' '
640 /etc/shadow
644 /etc/passwd
group group- passwd passwd- shadow shadow- 
\
% machine
~ busybox: not in this build

# a password that is asked for twice
$ adduser -H -s /bin/sh new; grep -c '^new:\$' /etc/shadow
& New password: -> Tr0ub4dor&3
& Retype password: -> Tr0ub4dor&3
Changing password for new
New password: 
Retype password: 
1
% machine
~ busybox: not in this build

# long options, and another root
$ mkdir -p r/etc; cp /etc/passwd /etc/group r/etc; adduser --root r --disabled-password --no-create-home --gecos x --shell /bin/sh new; tail -n 1 r/etc/passwd; grep -c new /etc/passwd
new:x:1001:1001:x:/home/new:/bin/sh
0
? 1
% machine
~ busybox: not in this build

# only for root
$ adduser -D x 2>&1 | tail -n 1; chpst -u anna adduser -D x 2>&1
adduser: permission denied (are you root?)
? 1
% machine
~ busybox: not in this build

# IDs above 60000, as images use them
% machine
$ adduser -D -H -u 65532 app && addgroup -g 1000650000 big && adduser -D -H -u 200000 -G big other; id app; id other; adduser -D -H -u 4294967295 none
uid=65532(app) gid=65532(app) groups=65532(app)
uid=200000(other) gid=1000650000(big) groups=1000650000(big)
? 1
~ busybox: Debian's build stops at 60000
~ gnu: has other options
