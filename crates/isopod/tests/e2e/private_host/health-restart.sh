# shellcheck shell=bash
# A health check that is under way when the engine stops runs to its end, so it leaves no orphan.
isopod import rootfs.tar demo
isopod run -d --name db --network none --stop-timeout 0 -v "$PWD:/d" --health-interval 100ms --health-timeout 10m \
    --health-cmd 'touch /d/began; until [ -e /d/go ]; do sleep 0.1; done; touch /d/ended' demo sleep 9999
await test -e began

isopod system shutdown
touch go
await test -e ended
isopod rm -f db
