$ echo x >f; cp f g; cat g
x

$ echo x >f; mkdir d; cp f d; cat d/f
x

$ echo x >f; echo y >g; mkdir d; cp f g d; ls d
f
g

$ mkdir d; cp d e
? 1

$ mkdir d; echo x >d/f; cp -r d e; cat e/f
x

$ mkdir d e; echo x >d/f; cp -r d e; cat e/d/f
x

$ cp missing g
? 1

$ echo x >f; cp f f
? 1

$ echo x >f; ln -s f l; cp l g; test -L g || cat g
x

$ echo x >f; ln -s f l; cp -P l g; readlink g
f

$ mkdir d; ln -s f d/l; cp -r d e; readlink e/l
f

$ echo x >f; mkdir d; ln -s ../f d/l; cp -rL d e; test -L e/l || cat e/l
x

$ echo x >f; chmod 600 f; cp -p f g; stat -c %a g
600

$ echo x >f; touch -d '2020-01-02 03:04:05' f; cp -p f g; stat -c %Y g
1577934245

$ echo x >f; touch -d '2020-01-02 03:04:05' f; cp -a f g; stat -c %Y g
1577934245

$ echo x >f; echo y >g; cp -n f g; cat g
y

$ echo x >f; echo y >g; echo n | cp -i f g 2>/dev/null; cat g
y

$ echo x >f; cp -l f g; stat -c %h f
2

$ echo x >f; cp -s f g; readlink g
f

$ echo x >f; echo y >g; touch -d 2000-01-01 f; cp -u f g; cat g
y

$ mkdir d; cp -r d d/e
? 1

$ echo x >f; echo y >g; cp f g missing
? 1

$ echo x >f; mkdir d; cp -t d f; ls d
f

$ echo x >f; mkdir d; cp -T f d
? 1

$ echo x >f; cp f d/
? 1

$ echo x >f; echo y >g; chmod 000 g; cp -f f g; cat g
x

$ mkdir -p a/b; echo x >a/b/f; mkdir d; cp --parents a/b/f d; cat d/a/b/f
x

$ mkdir d; echo x >d/f; mkdir e; cp -r d/. e; cat e/f
x

$ echo x >f; ln f g; mkdir d; cp -a f g d; stat -c %h d/f
2

$ mkdir d; mkfifo d/p; cp -r d e; test -p e/p && echo pipe
pipe

$ echo x >f; cp -v f g
'f' -> 'g'

$ echo x >f; mkdir d; cp d f
? 1

$ truncate -s 1M f; echo x >>f; cp f g; cmp f g && stat -c %s g
1048578

# as on Alpine, a target is replaced: its link's other end and its hard links stay as they were
$ ln -s missing l; echo x >f; cp f l; cat l; test ! -e missing
x
~ busybox: Debian's build writes through links
~ gnu: refuses a dangling link

$ echo x >f; echo y >g; ln -s g l; cp f l; cat l g
x
y
~ busybox: Debian's build writes through links
~ gnu: writes through links

$ echo x >f; echo y >g; ln g h; cp f g; cat g h
x
y
~ busybox: Debian's build writes in place
~ gnu: writes in place

# a running program
$ cp /bin/sh s; echo x >f; ./s -c 'cp f s; cat s'
x
~ busybox: Debian's build writes in place
~ gnu: writes in place

# streams are written to
$ echo x >f; ln -s /proc/self/fd/1 out; cp f out >g; ln -s /dev/null null; cp f null; cat g; readlink out null
x
/proc/self/fd/1
/dev/null
~ busybox: readlink takes one operand

% root
$ echo x >f; echo y >g; : >h; unshare -m sh -c 'mount --bind g h; cp f h'; cat g
x

# -x copies a mount point as an empty directory, and files whatever their device
% root
$ mkdir -p d/m t; : >d/f; unshare -m sh -c 'mount -t tmpfs t d/m; echo x >d/m/g; mount --bind d/m/g d/f; cp -ax d e'; find e | sort; cat e/f
e
e/f
e/m
x
~ busybox: has no -x

$ cp f
? 1

$ echo x >f; echo y >g; cp --remove-destination f g; cat g
x

$ echo x >f; echo y >g; cp -b f g; cat g~
y
~ busybox: says: invalid option -- 'b'

$ echo x >f; cp --preserve=timestamps f g; cat g
x
~ busybox: says: unrecognized option '--preserve=timestamps'

# --parents into a directory with a slash behind its name
$ mkdir -p b/c a; echo x >b/c/f; cp --parents b/c/f a/; cat a/b/c/f
x
