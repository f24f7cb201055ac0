# what this process may do
$ setpriv -d | sed -n '1,4s/[0-9][0-9]*/N/p; 6p'
uid: N
euid: N
gid: N
egid: N
no_new_privs: 0

# no new rights
$ setpriv --nnp setpriv -d | sed -n 6p; setpriv --no-new-privs grep NoNewPrivs /proc/self/status
no_new_privs: 1
NoNewPrivs:	1

# capabilities that are handed on
% root
$ setpriv --inh-caps +chown,+kill --ambient-caps +kill setpriv -d | sed -n 7,8p
Inheritable capabilities: chown,kill
Ambient capabilities: kill

# another user, and no groups
% root
$ setpriv --reuid 1234 --regid 1235 --clear-groups id
uid=1234 gid=1235 groups=1235
~ busybox: has no --reuid

# a user who may do one thing only
% root
$ setpriv --reuid 1234 --clear-groups --inh-caps=+net_bind_service --ambient-caps=+net_bind_service grep CapEff /proc/self/status
CapEff:	0000000000000400
~ busybox: has no --reuid

# what is gone for good
% root
$ setpriv --bounding-set -all grep CapBnd /proc/self/status
CapBnd:	0000000000000000
~ busybox: has no --bounding-set

$ setpriv --inh-caps chown true 2>/dev/null
? 1

$ setpriv 2>/dev/null
? 1

# only the real IDs; isobox's own grep would give up the others
% root
$ setpriv --ruid 7 --rgid 8 --keep-groups /bin/grep '^[UG]id' /proc/self/status
Uid:	7	0	0	0
Gid:	8	0	0	0
~ busybox: has no --ruid
