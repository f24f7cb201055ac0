# shellcheck shell=bash
# An application neither repeats nor changes its neighbour by accident.
. "${BASH_SOURCE[0]%/*}/server.sh"
up() { remote up "${place[@]}" --wait "$@"; }

git init -q shop && cd shop || exit
printf 'FROM demo\nCOPY page /\n' >Dockerfile
echo production >page
cat >compose.yaml <<'YAML'
x-box: &box {image: "${IMAGE:-code}", stop_signal: SIGKILL, restart: always, command: sleep 9999}
services:
  web: {<<: *box, build: ., volumes: ["data:/data"]}
  worker: *box
volumes: {data: {}}
YAML
git add -A && git commit -qm first
up --build
up --build

# A colleague's checkout has another name.
git clone -q . ../shop-main && cd ../shop-main || exit
IMAGE=other fails '--accept other-project:shop-main' up --build
up --build -p shop

# A second application gets no name of the first one's images.
echo staging >page
fails '--accept share:code' up --build -p staging
is production isopod run --rm code cat /page
IMAGE=staging up --build -p staging
# Running the image is no claim to its name.
up --no-build -p admin

# Two sites from one template are told apart by their domains.
site() {
    mkdir "$HOME/$1" && cd "$HOME/$1" || return
    echo "services: {site: {image: demo, stop_signal: SIGKILL, command: httpd -f -h /etc,
        x-isopod: {domain: $1.localhost, port: 80}},
        worker: {image: demo, stop_signal: SIGKILL, command: sleep 9999}}" >compose.yaml
}
site alpha
up
site beta
up
