# objects.json is what a release made of this file. Neither may change.
x-everything: &everything
  image: bb
  entrypoint: [sh, -c]
  command: ["echo $$(date)"]
  environment: {EMPTY: "", A: "1"}
  working_dir: /work
  user: "1:2"
  group_add: ["3"]
  hostname: box
  extra_hosts: ["db:192.0.2.1"]
  dns: [192.0.2.53]
  dns_search: [example.org]
  dns_opt: ["ndots:1", rotate]
  tty: true
  stdin_open: true
  read_only: true
  init: true
  ipc: private
  sysctls: {net.ipv4.tcp_syncookies: 1}
  stop_signal: sigint
  cap_add: [CAP_NET_RAW]
  security_opt: [no-new-privileges, "apparmor:unconfined"]
  pre_start: [{command: prepare, user: app}]
  post_start: [{command: greet}]
  healthcheck: {test: probe, interval: 1500ms}
  cpus: 1.5
  mem_limit: 1g
  mem_reservation: 1000000000
  shm_size: 1000000
  tmpfs: [/tmp]
  labels: {tier: back}
  networks: [back]
  secrets: [{source: key, uid: "1", mode: "0400"}]
  configs: [empty]
  volumes:
    - data:/data
    - {type: volume, source: data, target: /part, read_only: true, volume: {subpath: part}}
    - /usr:/usr:ro,rslave
    - {type: bind, source: /proc/version, target: /version}
  ports: ["81:80", "53/udp", {target: 82, published: "82", mode: host}, "127.0.0.1:83:83"]

services:
  bare-job: {image: bb, restart: "no"}
  host-job: {image: bb, restart: on-failure, network_mode: host, pid: host, privileged: true}
  full-job:
    <<: *everything
    pre_stop: [{command: leave}]
    deploy:
      mode: replicated-job
      replicas: 2
      restart_policy: {condition: on-failure, max_attempts: 3}
      placement: {constraints: [node.role==manager, node.labels.zone!=a], max_replicas_per_node: 1}
  server:
    <<: *everything
    x-isopod: {domain: shop.test, port: 80}
    deploy:
      replicas: 3
      labels: {owner: shop}
      update_config: {parallelism: 2, delay: 6m, order: start-first}
      placement: {preferences: [{spread: node.labels.zone}]}
  agent: {image: bb, volumes: [/cache], deploy: {mode: global, endpoint_mode: dnsrr}}

networks: {back: {internal: true}}
volumes: {data: {}}
secrets: {key: {content: text}}
configs: {empty: {content: ""}}
