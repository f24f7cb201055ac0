# set and shown
% mke2fs
$ truncate -s 1M i; /sbin/mke2fs -q -F i; e2label i; e2label i new; e2label i
|
new
~ busybox: not in this build

# with checksums, as ext4 has them
% mke2fs e2fsck
$ truncate -s 8M i; /sbin/mke2fs -q -F -t ext4 -O metadata_csum i; e2label i new; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $?; /sbin/e2label i
0
new
~ busybox: not in this build

# too long
% mke2fs
$ truncate -s 1M i; /sbin/mke2fs -q -F i; e2label i 12345678901234567 2>/dev/null; e2label i
1234567890123456
~ busybox: not in this build

$ truncate -s 1M i; e2label i
? 1
! e2label: i: not an ext2, ext3 or ext4 file system
~ busybox: not in this build

$ e2label 2>/dev/null
? 1
~ busybox: not in this build

$ e2label none 2>/dev/null
? 1
~ busybox: not in this build

# no name at all
% mke2fs
$ truncate -s 1M i; /sbin/mke2fs -q -F -L old i; e2label i ''; e2label i
|
~ busybox: not in this build

% mke2fs
$ truncate -s 1M i; /sbin/mke2fs -q -F -L old i; chmod 400 i; /usr/bin/setpriv --reuid 65534 --clear-groups e2label i new 2>/dev/null
? 1
~ busybox: not in this build
