# shellcheck shell=bash
# On a cluster too, what `down` deletes and `restore` replaces comes back with its release and variables.
RUNTIME=cluster
. "${BASH_SOURCE[0]%/*}/server.sh"
isopod tag demo postgres

mkdir -p shop/pages /var/lib/files && cd shop || exit
git init -q
echo page >pages/index
cat >compose.yaml <<'YAML'
services:
  db:
    image: postgres
    stop_grace_period: 0s
    restart: always
    command: sleep 9999
    environment: [KEY]
    volumes: ["rows:/rows", "./pages:/pages:ro", "/var/lib/files:/files"]
volumes: {rows: {}, other: {}}
YAML
git add -A && git commit -qm first
inside() { isopod compose -p shop exec -T db sh -c "$1" </dev/null; }
write() { inside "echo $1 | tee /rows/a /files/a"; }
state() { inside 'cat /rows/a /files/a /pages/index; echo $KEY' | xargs; }
newest() { isopod trash ls -o json | jq -r '.[-1].id'; }
entries() { isopod trash ls -o json | jq length; }
volumes() { isopod kubectl get pv -o name | wc -l; }
up() { remote up --cluster "$@"; }
down() { remote down --cluster --accept stop "$@"; }

echo first-key | isopod env set --cluster -p shop KEY
up --wait
write one

# Two databases get neither one volume nor one path.
fails '--accept share:rows' up --scale db=2
fails 'several replicas of db' remote compose scale db=2
fails '--accept share:/var/lib/files' up -p staging

down --volumes --accept delete:rows
echo later-key | isopod env set --cluster -p shop --no-release KEY
[[ $(isopod trash ls) == *shop*down*rows* ]]
(cd / && isopod trash restore "$(newest)")
is 'one one page first-key' state
# The entry that it has left has the later key.
isopod trash erase "$(newest)"
is 0 entries

# The data is still known after a plain `down`, which is undone too.
down
fails '--accept delete:rows' isopod down --cluster --volumes
sed -i 's/"rows:/"other:/' compose.yaml
fails '--accept abandon:rows' up
git checkout -q compose.yaml
(mkdir -p ../else/shop && cd ../else/shop && git init -q && cp -r ../../shop/* . && git add -A &&
    git commit -qm unrelated && fails '--accept other-project:shop' up)
isopod trash restore "$(newest)"
is 'one one page first-key' state

# A return over a new deployment needs consent, and can itself be undone.
down --volumes --accept delete:rows
deleted=$(newest)
echo other >pages/index
up --wait
is '' inside 'ls /rows'
write two
fails '--accept delete:rows' isopod trash restore "$deleted"
isopod trash restore "$deleted" --accept delete:rows --accept stop
is 'one two page first-key' state
isopod trash restore "$(newest)" --accept delete:rows --accept stop
is 'two two other first-key' state
isopod trash erase "$(newest)"
await is 1 volumes

# A quota that refuses the claim in the trash leaves the volume with its own.
phase() { isopod kubectl get -n shop pvc/rows -o 'jsonpath={.status.phase}'; }
isopod kubectl create quota -n shop claims --hard persistentvolumeclaims=1
await is 1 isopod kubectl get -n shop resourcequota/claims -o 'jsonpath={.status.used.persistentvolumeclaims}'
fails 'cannot move the claim rows' down --volumes --accept delete:rows
interrupted=$(newest)
is Bound phase
isopod kubectl delete -n shop resourcequota/claims

# A volume that is reserved for an interrupted entry passes to the next one.
isopod kubectl patch "$(isopod kubectl get pv -o name)" --type merge \
    --patch "{\"spec\": {\"claimRef\": {\"name\": \"isopod-trash-$interrupted-0\", \"uid\": null}}}"
await is Lost phase
down --volumes --accept delete:rows
fails 'no longer has rows' isopod trash restore "$interrupted"
isopod trash restore "$(newest)"
isopod trash restore "$interrupted"
is 'two two other first-key' state
is 0 entries

# A restore keeps the writes since its backup.
isopod backup --path /var/lib/files
write three
isopod restore --project shop --yes
is 'two two other first-key' state
read -ra consents <<<"$(isopod trash restore "$(newest)" 2>&1 </dev/null | sed -n 's/.*add: //p' || :)"
isopod trash restore "$(newest)" "${consents[@]}"
is 'three three other first-key' state
isopod trash erase "$(newest)"
isopod restore --project shop --yes --now
is 0 entries

# A diagnosis conceals the value that a pod has, although another is stored by now.
echo newest-key | isopod env set --cluster -p shop --no-release KEY
isopod kubectl patch -n shop deployment/db --type json --patch \
    '[{"op": "add", "path": "/spec/template/spec/containers/0/command", "value": ["sh", "-c", "echo refused $KEY; exit 1"]}]'
await sh -c 'isopod explain shop | grep "refused <stored KEY>"'
await sh -c 'isopod explain -n shop deployment/db | grep "refused <stored KEY>"'
await sh -c 'isopod search-logs -p shop --grep refused | grep "refused <stored KEY>"'

# A claim that backups leave out stays so in the trash.
isopod kubectl annotate -n shop pvc/rows isopod.io/backup=false
down --volumes --accept delete:rows
id=$(newest)
entry=secret/isopod-trash-$id
isopod kubectl get -n shop "pvc/isopod-trash-$id-0" -o json |
    jq -e '.metadata.annotations | .["isopod.io/backup"] == "false" and .["isopod.io/former-name"] == "rows"'

# An entry's copy in another namespace does not pass for the application's.
isopod kubectl create namespace tenant
isopod kubectl get -n shop "$entry" -o json | jq '.metadata |= {name, labels, annotations, namespace: "tenant"}' |
    isopod kubectl create -f -
[[ $(isopod trash ls) == *tenant* ]]
fails 'several entries' isopod trash restore "$id"

# An entry whose week has passed goes with its volume, although a dead command has the lock.
isopod kubectl create -n shop -f - <<<'{"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "shop--lock"}}'
aged=$(isopod kubectl get -n shop "$entry" -o json |
    jq -c '{data: {document: (.data.document | @base64d | fromjson | .content.author.time = "2020-01-01T00:00:00Z" | tojson | @base64)}}')
isopod kubectl patch -n shop "$entry" --patch "$aged"
await is 1 entries
fails '--namespace tenant' isopod trash restore "$id"
isopod trash erase --cluster --namespace tenant "$id"
is 0 entries
await is 0 volumes
is '' isopod kubectl get -n shop secrets -l isopod.io/trash -o name
