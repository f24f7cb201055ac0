# shellcheck shell=bash
# Seeded histories of examples/shop under writes. Exit 0 means that the new release answers, any other
# result that the last good one does, and no acknowledged order is lost.
isopod import "$SHOP_BASE" debian-shop
export BASE=debian-shop
cp -r "$SHOP" shop
cd shop || exit
cp compose.yaml ../compose.yaml
echo "SHOP_SEED=$SEED" >&2
RANDOM=$SEED

shop() { python3 load.py "$1" https://shop.localhost orders.txt --address 127.0.0.1 --ca ca.pem; }
serving() { curl --silent --fail --cacert ca.pem --connect-to ::127.0.0.1: https://shop.localhost/ | jq -r .release; }
worker_release() { isopod exec shop-worker-1 python3 -c 'from shop.settings import RELEASE; print(RELEASE)'; }
is_under_way() { isopod releases -p shop -o json | jq -e '.[0].outcome == "pending"'; }

# edit VERSION DEFECT: writes a release.
edit() {
    cp ../compose.yaml .
    cp -r "$SHOP/app" .
    rm -f app/orders/migrations/0002_broken.py
    sed -i "s/^RELEASE = .*/RELEASE = \"$1\"/" app/shop/settings.py
    case $2 in
    crash) echo 'import missing_module' >>app/shop/wsgi.py ;;
    worker) sed -i 's/^from orders/import missing_module\n&/' app/orders/worker.py ;;
    unreachable) sed -i 's/0.0.0.0:8000/127.0.0.1:8000/' compose.yaml ;;
    migration) echo 'raise SystemExit("no such column")' >app/orders/migrations/0002_broken.py ;;
    typo) sed -i 's/port: 8080/port: 8080, max_body_size: 1m/' compose.yaml ;;
    esac
}

# interrupt VICTIM: kills one of the processes of the release that $client has begun.
interrupt() {
    until is_under_way >/dev/null 2>&1; do
        kill -0 "$client" 2>/dev/null || return 0
        sleep 0.1
    done
    sleep "$((RANDOM % 8)).$((RANDOM % 10))"
    case $1 in
    client) kill -KILL "$client" || : ;;
    worker) pgrep -f '^isopod release-worker' | xargs -r kill -KILL || : ;;
    engine) kill -KILL "$(cat /run/isopod/engine.pid)" ;;
    esac
}

isopod up --wait
isopod proxy ca >ca.pem
python3 load.py write https://shop.localhost orders.txt --address 127.0.0.1 --ca ca.pem >load.out &
load=$!

good=1
previous=
defects=(crash worker unreachable migration typo)
victims=(client worker engine)
for step in $(seq "$STEPS"); do
    version=$((step + 1))
    defect=none
    victim=none
    if [ "$KILLS" = no ]; then
        # Every fourth release is broken, in each way in turn.
        [ $((step % 4)) != 0 ] || defect=${defects[step / 4 % 5]}
    else
        [ $((RANDOM % 2)) = 0 ] || defect=${defects[RANDOM % 5]}
        [ $((RANDOM % 3)) = 0 ] || victim=${victims[RANDOM % 3]}
    fi
    echo "step $step: defect $defect, victim $victim" >&2

    edit "$version" "$defect"
    isopod up --build --quiet-build --wait &
    client=$!
    [ "$victim" = none ] || interrupt "$victim"
    status=0
    wait $client || status=$?
    # A dry run takes the lock, and so waits for a release whose client is gone.
    isopod rollback -p shop --dry-run >/dev/null 2>&1 || :

    if [ "$defect" = none ]; then
        [[ $status = 0 || $victim = client ]]
        previous=$good
        good=$version
    else
        [ $status != 0 ]
    fi
    if [[ $KILLS = yes && $defect = none && $((RANDOM % 4)) = 0 ]]; then
        isopod rollback -p shop --wait
        read -r good previous <<<"$previous $good"
    fi
    is "$good" serving
    is "$good" worker_release
done

kill $load
# Without an engine, no name resolves in a container, so a kill may fail requests.
wait $load || [ "$KILLS" = yes ]
cat load.out
isopod compose restart db
await serving
shop check
