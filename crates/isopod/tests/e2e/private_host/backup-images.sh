# shellcheck shell=bash
# A backup reads only an image's new layers, and each of its archives loads by itself.
export RESTIC_REPOSITORY=$PWD/repository RESTIC_PASSWORD=secret
isopod import rootfs.tar base
isopod backup init
mkdir context

# deploy NAME: runs a new image with one layer on the base.
deploy() {
    echo "$1" >context/name
    printf 'FROM base\nCOPY name /\n' >context/Dockerfile
    isopod build --quiet --tag "$1" context
    isopod run --detach --name "$1" "$1" /bin/sleep 9999
}

# Prints the number of archives that a backup asks for: one of each new image, and one of each new layer.
archives_read() {
    local since
    since=$(date +%s.%N)
    isopod backup >&2
    isopod events --since "$since" --until "$(date +%s.%N)" --filter event=save | wc -l
}

deploy first
deploy second
is 6 archives_read
deploy third
is 2 archives_read
is 0 archives_read

# After a push, the same image has compressed layers under one name, and plain ones under the other.
isopod save third >plain.tar
isopod registry --data-root "$PWD/registry" --listen 127.0.0.1:5000 >registry.log 2>&1 &
await get 5000/v2/
isopod tag third 127.0.0.1:5000/third
isopod push 127.0.0.1:5000/third
isopod load <plain.tar
isopod backup

isopod rm --force first second third
for name in first second third; do
    isopod system prune --all --force
    is '' isopod images --quiet
    isopod backup extract "image/$name:latest" - | isopod load
    is "$name" isopod run --rm --pull never "$name" /bin/cat /name
done
