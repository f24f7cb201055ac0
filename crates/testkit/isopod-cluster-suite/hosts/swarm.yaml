version: "3.8"
x-server: &server
  image: bb
  healthcheck: {test: wget -qO- 127.0.0.1/version, interval: "${PROBE_INTERVAL:-500ms}", timeout: 10s, retries: 20}
  command:
    - sh
    - -ec
    - |
      mkdir -p /tmp/cgi-bin
      echo $VERSION >/tmp/version
      printf '#!/bin/sh\necho\necho "web $VERSION, api $$(wget -qO- api/version)"\n' >/tmp/cgi-bin/page
      chmod +x /tmp/cgi-bin/page
      trap 'sleep 1; exit' TERM
      httpd -h /tmp
      echo started
      sleep 99999 & wait
services:
  web:
    <<: *server
    ports: ["8080:80"]
    deploy:
      replicas: 3
      update_config: {monitor: 1s}
      rollback_config: {monitor: 1s}
  api:
    <<: *server
    deploy:
      replicas: 2
      update_config: {order: start-first, monitor: 1s}
      rollback_config: {order: start-first, monitor: 1s}
