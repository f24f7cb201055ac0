#!/bin/sh
# Runs a shell or a command in a privileged container that shares the host's processes and network.
set -eu

TOOLBOX_DOCKER_IMAGE=fedora
TOOLBOX_DOCKER_TAG=latest
TOOLBOX_USER=root
for settings in /etc/default/toolbox "${HOME:-}/.toolboxrc"; do
    # shellcheck disable=SC1090
    [ ! -f "$settings" ] || . "$settings"
done
for name in $(set | sed -n 's/^\(TOOLBOX_[A-Z_]*\)=.*/\1/p'); do
    case $name in
    TOOLBOX_DOCKER_IMAGE | TOOLBOX_DOCKER_TAG | TOOLBOX_USER) ;;
    *) echo "toolbox: $name is not supported and is ignored" >&2 ;;
    esac
done

# An image need not have /etc/passwd.
[ "$TOOLBOX_USER" != root ] || TOOLBOX_USER=0
image=$TOOLBOX_DOCKER_IMAGE:$TOOLBOX_DOCKER_TAG
container=toolbox-$(id -un)-$(printf %s "$image" | tr -c 'A-Za-z0-9_.-' -)
case ${1:-} in
-h | --help)
    cat <<END
Usage: toolbox [COMMAND [ARGUMENT]...]

Runs a shell or a command in a container from $image, with the host's
processes, network and devices. The host's files are in /media/root.
What you install stays until: docker rm --force $container

Set TOOLBOX_DOCKER_IMAGE, TOOLBOX_DOCKER_TAG and TOOLBOX_USER in ~/.toolboxrc.
END
    exit
    ;;
-*) echo "toolbox: unknown option $1: see toolbox --help" >&2 && exit 2 ;;
esac

docker container inspect "$container" >/dev/null 2>&1 ||
    docker create --name "$container" --privileged --pid host --network host --ipc host --uts host \
        --volume /:/media/root --stop-timeout 0 --entrypoint sleep "$image" 2147483647 >/dev/null
docker start "$container" >/dev/null

[ $# != 0 ] || set -- sh -c 'command -v bash >/dev/null && exec bash -l; exec sh -l'
terminal=
[ ! -t 0 ] || [ ! -t 1 ] || terminal=--tty
exec docker exec --interactive $terminal --user "$TOOLBOX_USER" "$container" "$@"
