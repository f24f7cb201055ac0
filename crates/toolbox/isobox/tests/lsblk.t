# one disk
% root
$ truncate -s 8M i; l=$(losetup -f --show i); lsblk -n -o NAME,SIZE,TYPE $l | sed "s,${l#/dev/},L,"; losetup -d $l
L 8M loop
~ busybox: not in this build
~ gnu: another form or status

# what is on it, as a list
% root
$ truncate -s 1M i; mkswap -L x i >/dev/null; l=$(losetup -f --show i); lsblk -ln -o FSTYPE,LABEL $l; lsblk -f -r -n $l | sed "s,${l#/dev/},L,; s,[0-9a-f-]*$,,"; losetup -d $l
swap x
L swap x 
~ busybox: not in this build
~ gnu: another form or status

# where it is mounted
% root mke2fs
$ truncate -s 1M i; /sbin/mke2fs -q -F i; mkdir m; unshare -m sh -c 'mount i m; lsblk -n -o MOUNTPOINTS $(grep " $PWD/m " /proc/mounts | cut -d" " -f1)' | sed "s,$PWD,,"
/m
~ busybox: not in this build

# in bytes
% root
$ truncate -s 1M i; l=$(losetup -f --show i); lsblk -bnd -o SIZE $l; losetup -d $l
1048576
~ busybox: not in this build

$ lsblk /dev/null 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: another form or status

$ lsblk | head -n 1 | tr -s ' '
NAME MAJ:MIN RM SIZE RO TYPE MOUNTPOINTS
~ busybox: not in this build

$ lsblk -o nonsense 2>/dev/null
? 1
~ busybox: not in this build

$ lsblk none 2>/dev/null
? 1
~ busybox: not in this build
~ gnu: another form or status

# by major number
% root
$ truncate -s 1M i; l=$(losetup -f --show i); for o in -I7 -e7 -I8; do lsblk -dnpro NAME $o | grep -cx $l; done; losetup -d $l
1
0
0
~ busybox: not in this build
