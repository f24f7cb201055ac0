# the next free one
% root
$ losetup -f | grep -c '^/dev/loop[0-9]*$'
1

# a device by its name; others may hold it open, or take it for a while, after -d
% root
$ truncate -s 1M i; until l=$(losetup -f) && losetup $l i 2>/dev/null; do :; done; losetup $l | sed "s,$l,L,; s,$PWD/,,"; cat /sys/block/${l#/dev/}/size; losetup -d $l; while losetup $l >/dev/null 2>&1; s=$?; [ $s = 0 ]; do sleep .01; done; echo $s
L: 0 i
2048
1
~ busybox: another may take it in between
~ gnu: another form or status

# it tells which it took
% root
$ truncate -s 1M i; l=$(losetup -f --show -o 4096 -r i); losetup $l | sed "s,$l,L,; s,$PWD/,,"; cat /sys/block/${l#/dev/}/ro /sys/block/${l#/dev/}/size; losetup -d $l
L: 4096 i
1
2040
~ busybox: has no --show
~ gnu: another form or status

# part of a file
% root
$ truncate -s 1M i; l=$(losetup -f --show -o 8k --sizelimit 64k i); cat /sys/block/${l#/dev/}/size; losetup -d $l
128
~ busybox: has no --show

# the devices of a file, and a table
% root
$ truncate -s 1M i; l=$(losetup -f --show i); losetup -j i | sed "s,$l,L,; s,$PWD/,,"; losetup -l -O OFFSET,BACK-FILE $l | sed "s,$PWD/,,"; losetup -d $l
L: 0 i
OFFSET BACK-FILE
     0 i
~ busybox: has no --show
~ gnu: another form or status

# the file has grown
% root
$ truncate -s 1M i; l=$(losetup -f --show i); truncate -s 2M i; losetup -c $l; cat /sys/block/${l#/dev/}/size; losetup -d $l
4096
~ busybox: has no --show

# what is not in use
% root
$ losetup -d /dev/null 2>/dev/null
? 1

# a file that is not there
% root
$ losetup -f nonsense
? 1
! losetup: nonsense: No such file or directory

# -L reuses a device, and refuses a part of its file
% root
$ truncate -s 1M i; l=$(losetup -f --show i); losetup -L -f --show i | grep -cx $l; losetup -L -o 512 -f i 2>/dev/null; echo $?; losetup -d $l
1
1
~ busybox: has no --show

# a sector size that would be 512 in 32 bits
$ truncate -s 1M i; losetup -b 4294967808 -f i 2>/dev/null
? 1
~ gnu: needs root to find out
