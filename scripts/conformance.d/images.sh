# images.sh WORK, under `hosts.sh isolate`: builds each stage of the Dockerfile, and pushes it under
# the names that the tests ask for.
set -eu
work=$1
. "$(dirname "$0")/registry.sh"

export ISOPOD_DATA_ROOT="$HOSTS_DIR/engine"
isopod engine >"$work/builder.log" 2>&1 &
timeout 60 sh -c 'until isopod info >/dev/null 2>&1; do sleep 0.2; done'

for image in $("$work/bin/e2e.test" --list-images | sed -n "s|^$registry/||p" | sort -u); do
    case ${image%:*} in
    glibc-dns-testing | ipc-utils | perl) stage=debian ;;
    *) stage=${image%:*} ;;
    esac
    # An image without a stage serves only tests that are left out.
    grep -q " AS $stage\$" "$work/context/Dockerfile" || continue
    # The label gives two versions of an image two IDs.
    isopod build --quiet --network none --target "$stage" --label "name=$image" \
        --tag "127.0.0.1:5000/$image" "$work/context" >/dev/null
    isopod push --quiet "127.0.0.1:5000/$image"
done
