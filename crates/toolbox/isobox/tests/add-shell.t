# creates the file, and adds each shell once
% machine
$ add-shell /bin/a /bin/b /bin/a; add-shell /bin/b; cat /etc/shells
/bin/a
/bin/b
~ busybox: Debian's build lacks it
~ gnu: wants /etc/shells to exist

# keeps comments and the mode, and completes an unterminated line
% machine
$ printf '# shells\n/bin/sh' >/etc/shells; chmod 640 /etc/shells; add-shell /bin/fish; cat /etc/shells; stat -c %a /etc/shells
| # shells
/bin/sh
/bin/fish
640
~ busybox: Debian's build lacks it
~ gnu: is a script that needs more of /etc

% machine
$ add-shell; echo $?; add-shell "$(printf 'a\nb')"; echo $?; ls /etc/shells
1
1
? 1
~ busybox: Debian's build lacks it
~ gnu: accepts newlines
