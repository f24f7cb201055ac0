# shellcheck shell=bash
# What `down` deletes and `restore` replaces comes back with its release, files and variables.
cat >/run/bin/ssh <<'SCRIPT'
#!/bin/bash
exec sh -c "${!#}"
SCRIPT
chmod +x /run/bin/ssh
remote() { isopod -H ssh://server.test "$@" </dev/null; }
isopod import rootfs.tar demo

mkdir -p shop/pages && cd shop || exit
echo page >pages/index
cat >compose.yaml <<'YAML'
services:
  db:
    image: demo
    stop_signal: SIGKILL
    command: sleep 9999
    environment: [KEY]
    volumes: ["rows:/rows", /anonymous, "./pages:/pages:ro", "./files:/files"]
volumes: {rows: {}}
YAML
write() { isopod exec shop-db-1 sh -c "echo $1 | tee /rows/a /anonymous/a /files/a"; }
state() { isopod exec shop-db-1 sh -c 'cat /rows/a /anonymous/a /files/a /pages/index; echo $KEY' | xargs; }
newest() { isopod trash ls -o json | jq -r '.[-1].id'; }
entries() { isopod trash ls -o json | jq length; }
# consenting COMMAND...: runs it with the consents that it asks for.
consenting() {
    local consents
    read -ra consents <<<"$("$@" 2>&1 </dev/null | sed -n 's/.*add: //p' || :)"
    "$@" "${consents[@]}"
}
delete() { consenting remote down --volumes "$@"; }
undo() { consenting isopod trash restore "$(newest)"; }

echo first-key | isopod env set -p shop KEY
remote up --wait
write one

# The checkout plays no part in the return, and pruning takes nothing that it needs.
delete
rm -r pages
is '' isopod volume ls -q
isopod image prune --all --force
echo later-key | isopod env set -p shop --no-release KEY
[[ $(isopod trash ls) == *shop_rows* ]]
(cd / && isopod trash restore "$(newest)")
is 'one one one page first-key' state
# The entry that it has left has the later key.
isopod trash erase "$(newest)"
is 0 entries

# A plain `down` is undone too.
mkdir pages && echo other >pages/index
fails '--accept abandon:' remote down --accept stop
consenting remote down
isopod trash restore "$(newest)"
is 'one one one page first-key' state

# A return over a new deployment needs consent, and can itself be undone.
delete
deleted=$(newest)
remote up --wait
write two
fails '--accept delete:shop_rows' isopod trash restore "$deleted"
is 'two two two other first-key' state
consenting isopod trash restore "$deleted"
is 'one one two page first-key' state
undo
is 'two two two other first-key' state
isopod trash erase "$(newest)"
is 0 entries

# A restore keeps the writes since its backup. `./files` is on another mount than the trash.
export RESTIC_PASSWORD=test RESTIC_REPOSITORY=/var/lib/repository
cp -r "${BASH_SOURCE[0]%/*}/../../../../operations/isopod-backup/testdata/repository" "$RESTIC_REPOSITORY"
isopod backup
write three
isopod restore --project shop --yes
is 'two two two other first-key' state
isopod run -d --name neighbour -v "$PWD/files:/files" demo sleep 9999
fails 'neighbour uses' undo
isopod rm -f neighbour
undo
is 'three three three other first-key' state
isopod trash erase "$(newest)"
isopod restore --project shop --yes --now
is 0 entries
is '' find . -name '.isopod-*'

# A copy has no route out, unless it is asked for.
for flags in '' --online; do
    isopod restore --project shop --as "old${flags:+-online}" --to "/var/lib/old$flags" $flags
done
is true isopod network inspect -f '{{.Internal}}' old_default
is false isopod network inspect -f '{{.Internal}}' old-online_default

delete --now
is 0 entries
fails 'no entry' isopod trash restore 00000000

# Nothing runs on half-replaced data, until the trash has brought all of it back.
mkdir "$HOME/notes" && cd "$HOME/notes" || exit
echo '{services: {db: {image: demo, stop_signal: SIGKILL, command: sleep 9999, volumes: ["rows:/rows"]}}, volumes: {rows: {}}}' >compose.yaml
remote up --wait
isopod exec notes-db-1 touch /rows/whole
delete
remote up --wait
echo '{"version": 1, "content": "1a2b3c4d"}' >/var/lib/isopod/apps/notes/incomplete.json
fails 'is incomplete' remote compose run --rm -T db true
undo
is whole remote compose run --rm -T db ls /rows

# An erasure leaves no copy among the checkpoints, unless they are the history of a volume in use.
isopod checkpoints --take
has_checkpoint() { grep -rqs --include checkpoint.json notes_rows /var/lib/isopod/checkpoints; }
delete
deleted=$(newest)
remote up --wait
isopod trash erase "$deleted" 2>&1 | grep 'have versions of this data'
delete
has_checkpoint
isopod trash erase "$(newest)"
if has_checkpoint; then false; fi
