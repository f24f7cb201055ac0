# shellcheck shell=sh disable=SC2016 # apt expands $(REPO_URI).
# newer-etcd.sh FOLDER: unpacks Debian 13's etcd there. programs.rs runs it with `sh -eu`.
folder=$1
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' | head -n 1)
rm -rf "$folder"
mkdir -p "$folder/lists/partial" "$folder/cache/archives/partial"
cd "$folder" || exit
echo "deb $mirror trixie main" >sources.list
apt() {
    apt-get -qq -o APT::Sandbox::User=root -o Dir::Etc::SourceList="$PWD/sources.list" \
        -o Dir::Etc::SourceParts=/dev/null -o Dir::State::Lists="$PWD/lists" \
        -o Dir::Cache="$PWD/cache" -o Acquire::Languages=none "$@"
}
apt update
apt download etcd-server etcd-client
for package in *.deb; do dpkg-deb --extract "$package" .; done
rm -rf lists cache ./*.deb
