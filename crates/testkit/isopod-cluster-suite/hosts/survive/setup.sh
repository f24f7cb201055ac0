# shellcheck shell=sh disable=SC2016,SC2154 # replicas-vm.sh sets $repository.
# The applications of faults.py and busy.py.
# shellcheck source=/dev/null
. "$HOSTS/replicas.sh"

build_applications() {
    cp -r "$repository/examples/shop" . && mkdir notes pages &&
        vm_images 'isopod import "$VM_SYSTEMS/shop-base/root.tar" shop-base
            cd shop; BASE=shop-base isopod compose build --quiet' &&
        cp "$HOSTS/survive/shop.yaml" shop/compose.override.yaml &&
        cp "$HOSTS/survive/pages.yaml" pages/compose.yaml &&
        cp "$HOSTS/survive/notes.yaml" notes/compose.yaml && cp "$HOSTS/survive/notes.py" notes
}

# deploy_applications PROJECT...
deploy_applications() {
    for project; do
        isopod up --cluster --volume-size 64Mi --wait-timeout 900 "$project" || return
    done
}
