$ echo >f; rm f; ls

$ rm missing
? 1

$ rm -f missing

$ mkdir d; rm d
? 1

$ mkdir -p d/e; echo >d/e/f; rm -r d; ls

$ mkdir -p d/e; rm -rf d; ls

$ ln -s /etc l; rm -r l; ls

$ mkdir d; ln -s /etc d/l; rm -r d; test -d /etc && echo there
there

$ echo >f; echo n | rm -i f 2>/dev/null; ls
f

$ echo >f; echo y | rm -i f 2>/dev/null; ls

$ rm
? 1

$ rm -f

$ mkdir d; rm -d d; ls
~ busybox: says: invalid option -- 'd'

$ rm -r .
? 1

$ echo >f; rm -v f
removed 'f'

$ echo >-f; rm -- -f; ls

$ mkdir d; cd d; mkdir -p a/a/a/a/a/a/a; rm -r a; ls

# what is not there is no failure, even where nothing can be removed
$ mkdir d; echo >f; rm -f f/x; unshare -m sh -c 'mount -t tmpfs -o ro none d; rm -f d/missing'
~ busybox: complains about f/x
% root

# a tree too deep for the stack is an error, not a crash
$ p=$(yes d | head -n 1500 | tr '\n' /); mkdir -p $p; for c in 'find d' 'du d' 'cp -r d e' 'grep -r x d' 'diff -r d d/d' 'gzip -r d' 'rm -r d'; do (ulimit -s 200; $c >/dev/null 2>&1; [ $? -le 2 ] || echo "$c crashed"); done; rm -rf d e

# the last of --no-preserve-root and --preserve-root wins
% root
$ mkdir r && cp "$(readlink -f "$(command -v rm)")" r/rm && : >r/f && chroot r /rm -r --no-preserve-root --preserve-root / 2>&1; ls r
rm: refusing to remove / (use --no-preserve-root to override)
f
rm
~ busybox: has neither option
~ gnu: is no single file
