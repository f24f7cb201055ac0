//! PostgreSQL in a container and in a pod, across an update, with a stop that takes 30 seconds.

use anyhow::Result;

use super::{Firmware, Guest};

/// The container's program. On SIGTERM PostgreSQL waits for its sessions, and this one has 30
/// seconds of work left then.
const ENTRY_POINT: &str = r#"
cd /data
{
    until grep -qs ready postmaster.pid; do sleep 1; done
    {
        echo 'create table if not exists stops (n int);'
        echo "select 'stops: ' || count(*) from stops;"
        until grep -q stopping postmaster.pid; do sleep 2; done
        echo 'select pg_sleep(30); insert into stops values (1);'
    } | psql -qAt -h /data -U postgres >>log 2>&1
} &
exec postgres -D /data -k /data -c listen_addresses= -c shared_buffers=8MB 2>>log
"#;

/// Packs this machine's PostgreSQL as an image, and a new database for each of the two.
const PACK: &str = r#"
bin=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1); version=$(basename ${bin%/bin})
mkdir -p image/bin image/etc; cp isobox run image/bin; echo postgres:x:65534:65534::/:/bin/sh >image/etc/passwd
for applet in sh grep sleep; do ln -s isobox image/bin/$applet; done
for program in postgres psql; do ln -s $bin/$program image/bin; done
cp -rL --parents $bin/postgres $bin/psql /usr/share/postgresql/$version/timezonesets \
    $(ldd $bin/postgres $bin/psql | grep -o '/[^ ]*[.]so[^ ]*' | sort -u) image
mkdir -p image/usr/lib/postgresql/$version/lib image/usr/share/zoneinfo
tar cf image.tar -C image .

data=$(mktemp -d -p /tmp); trap 'rm -rf $data' EXIT; chown 65534 $data
(cd /; setpriv --reuid 65534 --regid 65534 --clear-groups $bin/initdb -U postgres --no-locale --no-sync --wal-segsize 1 $data)
: >$data/postgresql.conf; tar cf data.tar -C $data .
"#;

const POD: &str = r#"
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 300
      securityContext: {runAsUser: 65534}
      volumes: [{name: data, hostPath: {path: /var/pod}}]
      containers:
        - name: db
          image: postgres
          imagePullPolicy: Never
          command: [sh, /bin/run]
          volumeMounts: [{name: data, mountPath: /data}]
"#;

const CONFIG: &str = r#"
    - {path: /etc/isopod/server.yaml, contents: {inline: "node-name: one"}}
    - {path: /etc/pod.yaml, contents: {local: pod.yaml}}
"#;

const START: &str = "docker import /var/image.tar postgres && rm /var/image.tar &&
for place in /var/container /var/pod; do mkdir $place; tar xf /var/data.tar -C $place; done &&
docker run -d --restart always --stop-timeout 300 -u 65534 -v /var/container:/data postgres sh /bin/run &&
echo started";

#[test]
fn postgresql_shuts_down_cleanly_across_an_update() -> Result<()> {
    let guest = Guest::new(Firmware::Uefi)?;
    guest.scratch.write("run", ENTRY_POINT)?;
    guest.scratch.write("pod.yaml", POD)?;
    guest.prepare(PACK)?;
    guest.install("disk", CONFIG)?;
    guest.prepare("truncate -s 8G disk")?;
    let _machine = guest.power_on([guest.disk("disk")])?;
    let (_registry, address) = guest.scratch.registry()?;
    let update = guest.publish(&address, 2, "")?;

    guest.expect("isopod kubectl get nodes", "one Ready")?;
    guest.prepare(&format!(
        "scp -F none -i login -o UserKnownHostsFile=known -P {} image.tar data.tar root@127.0.0.1:/var",
        guest.ssh_port
    ))?;
    guest.check(START, "started")?;
    guest.expect("isopod kubectl apply -f /etc/pod.yaml", "statefulset.apps/db")?;
    let logs = ["/var/container/log", "/var/pod/log"];
    for log in logs {
        guest.expect(&format!("cat {log}"), "stops: 0")?;
    }

    guest.check(&update, "The next boot uses version 2")?;
    guest.ssh("root", "reboot")?;
    guest.expect("isopod host status", "B 2 good yes yes")?;
    for log in logs {
        // The row was written 30 seconds after the signal.
        guest.expect(&format!("cat {log}"), "stops: 1")?;
        let text = guest.ssh("root", &format!("cat {log}"))?;
        assert!(text.contains("database system is shut down"), "{text}");
        assert!(!text.contains("not properly shut down"), "{text}");
    }
    Ok(())
}
