% e2fsck
$ truncate -s 16M i; mkfs.ext4 i >/dev/null; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $?
0
~ busybox: not in this build

# it has a journal
% dumpe2fs
$ truncate -s 16M i; mkfs.ext4 i >/dev/null; /sbin/dumpe2fs -h i 2>/dev/null | grep -c -e has_journal -e extent
1
~ busybox: not in this build

% dumpe2fs
$ truncate -s 16M i; mkfs.ext4 -L thing i >/dev/null; /sbin/dumpe2fs -h i 2>/dev/null | grep 'volume name' | tr -s ' '
Filesystem volume name: thing
~ busybox: not in this build

# the kernel takes it
% root
$ truncate -s 16M i; mkfs.ext4 i >/dev/null; mkdir m; unshare -m sh -c '/bin/mount -o loop i m && echo a >m/f && cat m/f; /bin/umount m'
a
~ busybox: not in this build

$ mkfs.ext4 2>/dev/null
? 1
~ busybox: not in this build

$ mkfs.ext4 none 2>/dev/null
? 1
~ busybox: not in this build

$ truncate -s 1M i; mkfs.ext4 -x i 2>/dev/null
? 1
~ busybox: not in this build

$ truncate -s 4k i; mkfs.ext4 i >/dev/null 2>&1
? 1
~ busybox: not in this build

# the features of e2fsprogs' defaults, each of which can be left out
% e2fsck dumpe2fs
$ truncate -s 40M i; for o in extents ^dir_index ^metadata_csum ^64bit; do mkfs.ext4 -q -F -O $o i; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $? $(/sbin/dumpe2fs -h i 2>/dev/null | grep features: | grep -o -w -e dir_index -e 64bit -e metadata_csum); done
0 dir_index 64bit metadata_csum
0 64bit metadata_csum
0 dir_index 64bit
0 dir_index metadata_csum
~ busybox: not in this build

# the checksums are right with every size of blocks and inodes, and after a new label
% e2fsck
$ truncate -s 300M i; for o in -b1024 -b2048 -b4096 -I128; do mkfs.ext4 -q -F $o i 2>/dev/null >/dev/null; e2label i new; /sbin/e2fsck -fn i 2>&1 | grep -v -e ^Pass -e ^e2fsck -e ^new: | wc -l; done
0
0
0
0
~ busybox: not in this build

# the kernel indexes a large directory, and uses the groups whose bitmaps were left to it
% root e2fsck debugfs
$ truncate -s 64M i; mkfs.ext4 -q i; mkdir m; unshare -m sh -c '/bin/mount -o loop i m; mkdir m/d m/e m/f; cd m/d; touch $(seq 3000); head -c 40M /dev/zero >../e/f; cd ../..; /bin/umount m'; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $?; /sbin/debugfs -R 'htree d' i 2>/dev/null | grep -c '^Root node'
0
1
~ busybox: not in this build

# a backup superblock is not clean, so e2fsck finds the files that it does not know of
% e2fsck debugfs
$ truncate -s 40M i; mkfs.ext4 -q i; echo kept >f; /sbin/debugfs -w -R 'write f f' i >/dev/null 2>&1; dd if=/dev/zero of=i bs=2k count=1 conv=notrunc 2>/dev/null; /sbin/e2fsck -y i 2>&1 | grep -c '^Pass 1:'; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $?; /sbin/debugfs -R 'cat f' i 2>/dev/null
1
0
kept
~ busybox: not in this build

# neither inodes nor files lie in the first 128 KiB, which other tools overwrite
% e2fsck debugfs
$ echo kept >f; for s in 100M:1024:8193 600M:4096:32768 4G:4096:32768; do set -- $(echo $s | tr : ' '); rm -f i; truncate -s $1 i; mkfs.ext4 -q i; printf 'mkdir d\ncd d\nwrite f f\n' | /sbin/debugfs -w -f - i >/dev/null 2>&1; dd if=/dev/zero of=i bs=128k count=1 conv=notrunc 2>/dev/null; /sbin/e2fsck -fy -B $2 -b $3 i >/dev/null 2>&1; /sbin/debugfs -R 'cat d/f' i 2>/dev/null; done
kept
kept
kept
~ busybox: not in this build

# the blocks that are reserved for growth can be left out
% e2fsck dumpe2fs
$ truncate -s 40M i; for o in resize_inode ^resize_inode; do mkfs.ext4 -q -F -O $o i; /sbin/e2fsck -fn i >/dev/null 2>&1; echo $? $(/sbin/dumpe2fs -h i 2>/dev/null | grep -c '^Reserved GDT blocks'); done
0 1
0 0
~ busybox: not in this build
