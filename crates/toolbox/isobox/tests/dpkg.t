# installed, listed, removed
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/usr/bin; echo a >thing/usr/bin/thing; deb thing 1.0; cd r; chroot . /bin/busybox dpkg -i /thing.deb; chroot . /bin/busybox dpkg -l; cat usr/bin/thing; chroot . /bin/busybox dpkg -P thing; ls usr 2>/dev/null; grep -c thing var/lib/dpkg/status
Unpacking thing (from /thing.deb)...
Setting up thing (1.0)...
    Name           Version
+++-==============-==============
ii  thing          1.0
a
Purging thing (1.0)...
0
? 1
~ busybox: leaves directories and the record
~ gnu: is no single file

# its scripts run, in their turn
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/DEBIAN thing/opt; echo a >thing/opt/f; for s in preinst postinst prerm postrm; do printf '#!/bin/sh\necho '$s' "$@"\n' >thing/DEBIAN/$s; chmod +x thing/DEBIAN/$s; done; deb thing 1.0; chroot r /bin/busybox dpkg -i /thing.deb; chroot r /bin/busybox dpkg -r thing
Unpacking thing (from /thing.deb)...
preinst install
Setting up thing (1.0)...
postinst configure 
Removing thing (1.0)...
prerm remove
postrm remove
postrm purge
~ busybox: gives scripts no words
~ gnu: is no single file

# what it needs has to be there
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; deb thing 1.0 'Depends: other (>= 2)'; chroot r /bin/busybox dpkg -i /thing.deb 2>&1 | tail -n 1; mkdir -p other/opt; deb other 2.1; chroot r /bin/busybox dpkg -i /thing.deb /other.deb
dpkg: package thing depends on other (>= 2), which is not installed
Preparing to replace thing 1.0 (using /thing.deb)...
Unpacking other (from /other.deb)...
Setting up other (2.1)...
Setting up thing (1.0)...
~ busybox: other words
~ gnu: is no single file

# unless it is forced
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; deb thing 1.0 'Depends: other'; chroot r /bin/busybox dpkg --force-depends -i /thing.deb; chroot r /bin/busybox dpkg -l thing | tail -n 1
Unpacking thing (from /thing.deb)...
Setting up thing (1.0)...
ii  thing          1.0
~ gnu: is no single file

# settings stay as they were; the new ones are beside them
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/etc thing/DEBIAN; echo new >thing/etc/thing; echo /etc/thing >thing/DEBIAN/conffiles; deb thing 1.0; chroot r /bin/busybox dpkg -i /thing.deb >/dev/null; echo mine >r/etc/thing; chroot r /bin/busybox dpkg -i /thing.deb >/dev/null; cat r/etc/thing r/etc/thing.dpkg-dist; chroot r /bin/busybox dpkg -r thing; cat r/etc/thing; chroot r /bin/busybox dpkg -l | tail -n 1; chroot r /bin/busybox dpkg -P thing; ls r/etc
mine
new
Removing thing (1.0)...
mine
rc  thing          1.0
Purging thing (1.0)...
group
passwd
~ busybox: calls the new file .dpkg-new
~ gnu: is no single file

# a new version takes away what the old one had
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; echo a >thing/opt/a; deb thing 1.0; chroot r /bin/busybox dpkg -i /thing.deb >/dev/null; mv thing/opt/a thing/opt/b; deb thing 1.1; chroot r /bin/busybox dpkg -i /thing.deb; ls r/opt; chroot r /bin/busybox dpkg -l | tail -n 1
Preparing to replace thing 1.0 (using /thing.deb)...
Setting up thing (1.1)...
b
ii  thing          1.1
~ gnu: is no single file

# unpacked first, configured later
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; deb thing 1.0; chroot r /bin/busybox dpkg --unpack /thing.deb; chroot r /bin/busybox dpkg -l thing | tail -n 1; chroot r /bin/busybox dpkg --configure thing; chroot r /bin/busybox dpkg -l thing | tail -n 1
Unpacking thing (from /thing.deb)...
iU  thing          1.0
Setting up thing (1.0)...
ii  thing          1.0
~ busybox: loses a package that is configured later
~ gnu: is no single file

# what others need stays
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt other/opt; deb thing 1.0 'Depends: other'; deb other 1; chroot r /bin/busybox dpkg -i /thing.deb /other.deb >/dev/null; chroot r /bin/busybox dpkg -r other; chroot r /bin/busybox dpkg -l | tail -n 2
ii  other          1
ii  thing          1.0
~ gnu: is no single file

# what is recorded, and which files
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; echo a >thing/opt/a; deb thing 1.0; chroot r /bin/busybox dpkg -i /thing.deb >/dev/null; chroot r /bin/busybox dpkg -s thing; chroot r /bin/busybox dpkg -L thing
Package: thing
Status: install ok installed
Version: 1.0
Architecture: all
Maintainer: x
Description: thing
|
/.
/opt
/opt/a
~ busybox: has no -s
~ gnu: is no single file

# a package is looked into as by dpkg-deb
% dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/opt; echo a >thing/opt/a; deb thing 1.0; dpkg -x r/thing.deb out; cat out/opt/a
a
~ busybox: has no -x
~ gnu: is no single file

% machine
$ dpkg -i none.deb 2>/dev/null
? 1
~ gnu: another form or status

$ dpkg 2>/dev/null
? 1
~ gnu: another form or status

% machine
$ dpkg -r no-such-package-at-all 2>/dev/null
? 1
~ gnu: another form or status

# a configuration file that cannot be set aside is an error, and the user's stays
% root dpkg-deb
$ . $CASES/packages.sh; elsewhere; mkdir -p thing/etc thing/DEBIAN r/etc/thing.dpkg-dist; echo new >thing/etc/thing; echo /etc/thing >thing/DEBIAN/conffiles; deb thing 1.0; echo mine >r/etc/thing; chroot r /bin/busybox dpkg -i /thing.deb 2>&1 >/dev/null; echo $?; cat r/etc/thing
dpkg: can't create '/etc/thing.dpkg-dist': Is a directory
1
mine
~ busybox: calls the new file .dpkg-new
~ gnu: is no single file
