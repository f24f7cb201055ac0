# name, password, a shell at home with a new environment
$ SECRET=x login -h there; echo ended
& login: -> anna
& Password: -> secret
& $ -> echo $USER $HOME $SHELL $PATH; pwd; echo "[$SECRET]"; exit
box login: anna
Password: 
| $ echo $USER $HOME $SHELL $PATH; pwd; echo "[$SECRET]"; exit
anna /home/anna /bin/sh /bin:/usr/bin
/home/anna
[]
ended
% machine
~ busybox: shows what is typed too early

# a wrong one is told after a while, an unknown name no sooner
$ login
& login: -> nobody2
& Password: -> x
& login: -> anna
& Password: -> wrong
& login: -> ^D
box login: nobody2
Password: 
Login incorrect
box login: anna
Password: 
Login incorrect
box login: 
\
? 1
% machine
~ busybox: ends without a new line

# nobody needs a password to be somebody when root says so; /etc/motd is shown
$ echo Welcome >/etc/motd; login -f anna
& $ -> id -un; exit
Welcome
| $ id -un; exit
anna
% machine

# an empty password is not asked for
$ login root
& # -> id -u; exit
# id -u; exit
0
% machine

# locked accounts
$ passwd -l anna 2>/dev/null; login anna
& login: -> ^D
Login incorrect
box login: 
\
? 1
% machine
~ busybox: asks nevertheless, as the lock is in the shadow file

# closed for all but root
$ echo 'Back at noon' >/etc/nologin; login -f anna
Back at noon
? 1
% machine
% terminal

# not at a terminal
$ echo anna | login
? 1
% machine

# the time limit
$ LOGIN_TIMEOUT=1 login
& login: -> 
box login: 
box login: 
Login timed out after 1 seconds
% machine
~ busybox: without a new line in between

# keeps the environment if asked
$ A=b login -p -f anna
& $ -> echo $A; exit
| $ echo $A; exit
b
% machine

# it is written down (the machine's own who may ask systemd, unless the file has another name)
$ login -f anna
& $ -> who /run/./utmp | cut -d " " -f 1; exit
| $ who /run/./utmp | cut -d " " -f 1; exit
anna
% machine
