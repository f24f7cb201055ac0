$ trap 'echo reboot' TERM; reboot
reboot
% machine

$ reboot --none 2>/dev/null
? 1
% machine

# at once, without asking anybody: nobody but root may
% machine setpriv
$ /usr/bin/setpriv --reuid 1000 --clear-groups reboot -f 2>&1 | head -n 1
reboot: can't halt 'the system': Operation not permitted
~ busybox: other words
~ gnu: another form or status

% machine
$ trap 'echo reboot' TERM; reboot -n
reboot
~ gnu: another form or status

% machine
$ trap 'echo no' TERM; reboot -w; echo nothing
nothing

% machine
$ reboot -d x 2>/dev/null
? 1

% machine
$ reboot x 2>/dev/null
? 1
~ busybox: takes anything

% machine
$ trap 'echo reboot' TERM; reboot -d 1
reboot
~ gnu: another form or status
