# A machine of its own for one case, in namespaces that end with it: the script is the first
# process, /etc, /dev, /run, /var and /home are new. Only what the system provides is used here.
PATH=/usr/sbin:/usr/bin:/sbin:/bin mount -t tmpfs run /run
tools=$PATH PATH=/usr/sbin:/usr/bin:/sbin:/bin
mkdir /run/dev /run/lock
mount -t tmpfs dev /run/dev
for node in null zero full random urandom tty ptmx; do
    : >"/run/dev/$node"
    mount --bind "/dev/$node" "/run/dev/$node"
done
mkdir /run/dev/pts /run/dev/shm
# The case's own terminal is one of these.
mount --bind /dev/pts /run/dev/pts
ln -s /proc/self/fd /run/dev/fd
mount --move /run/dev /dev
for directory in /etc /var /home; do mount -t tmpfs own "$directory"; done
# Without the tools under test, a case would run the system's own `init` or `reboot`.
if [ ! -x "${tools%%:*}/shell-links/sh" ]; then
    echo "the machine hides ${tools%%:*}: set TMPDIR to a directory outside /var, /home, /run and /dev" >&2
    exit 125
fi
mkdir -p /var/log /var/spool/cron/crontabs /var/service /home/anna
ln -s /run /var/run
ln -s /run/lock /var/lock
chown 1000:1000 /home/anna
cat >/etc/passwd <<END
root:x:0:0:root:/root:/bin/sh
anna:x:1000:1000:Anna Smith:/home/anna:/bin/sh
nobody:x:65534:65534:nobody:/:/bin/false
END
cat >/etc/group <<END
root:x:0:
staff:x:50:
anna:x:1000:
nogroup:x:65534:
END
# Root has no password, Anna's is `secret`.
cat >/etc/shadow <<'END'
root::19000:0:99999:7:::
anna:$1$ab$dslkcXxVH.x8LwW1W/oAB/:19000:0:99999:7:::
nobody:*:19000:0:99999:7:::
END
chmod 640 /etc/shadow
hostname box
ip link set lo up 2>/dev/null
PATH=$tools
unset tools directory node
# At a terminal the script leads a session of its own, here and not outside.
if [ -t 0 ]; then exec /usr/bin/setsid --ctty /bin/sh -c "$1"; fi
script=$1
shift
eval "$script"
