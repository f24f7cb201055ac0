# shellcheck shell=bash
# A server that commit 622ee6e9 has shut down starts with its application, its proxy and its site's settings.
# Its containers mount their programs from /run/tools, so that the images are small.
mkdir /run/tools && tar -C /run/tools -xf /run/rootfs.tar
tar --xattrs --xattrs-include='*' -C / -xf "${BASH_SOURCE[0]%/*}/../data/622ee6e9/server.tar.gz"
page() { curl -fsSm 60 --cacert /var/lib/ca.pem --resolve shop.localhost:443:127.0.0.1 https://shop.localhost/; }
data() { isopod exec shop-web-1 cat /data/rows /uploads/file | xargs; }

# The client trusts only the stored CA.
isopod ps
await is '2 hush plain' page
is 'later later' data
isopod site show >shown
grep -F /var/lib/repository shown
grep -F phone shown
isopod site backups export exported
cmp exported /var/lib/recovery

# Neither command has the project's files, so both use what is stored.
echo noted | isopod env set -p shop NOTE
await is '2 hush noted' page
isopod rollback --wait -p shop 1
await is '1 hush plain' page

isopod restore --project shop --yes
await is '2 hush plain' page
is 'saved saved' data
isopod backup
