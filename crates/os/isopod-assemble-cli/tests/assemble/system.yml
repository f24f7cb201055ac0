kernel:
  image: isopod/kernel
  cmdline: console=ttyS0 quiet panic=-1 no_timer_check
init: [isopod/init, isopod/toolbox]
volumes:
  - name: site
onboot:
  - name: broken
    image: isopod/toolbox
    command: [sh, -c, exit 3]
  - name: page
    image: isopod/toolbox
    command: [sh, -c, "echo 'page: written at boot' >/www/index.html"]
    binds: [site:/www]
onshutdown:
  - name: last
    image: isopod/toolbox
    command: [echo, goodbye]
services:
  - name: flaky
    image: isopod/toolbox
    command: [sh, -c, "[ -e /ran ] || { : >/ran; echo first attempt; exit 7; }; sleep 0.2; : >/ready; exec sleep 600"]
    net: new
    runtime:
      interfaces: [{name: inner, peer: outer}]
      bindNS: {net: /run/netns/flaky}
    healthcheck: {command: [test, -e, /ready, -a, -e, /sys/class/net/inner]}
    stopTimeout: 100ms
  - name: web
    image: isopod/toolbox
    command: [httpd, -f, -p, "80", -h, /www]
    uid: web
    ambient: [CAP_NET_BIND_SERVICE]
    readonly: true
    binds: ["site:/www:ro"]
    requires: [flaky]
    healthcheck: {http: "http://127.0.0.1:80/"}
    stopTimeout: 100ms
files:
  - path: etc/isopod/units/report.json
    contents: |
      {"name": "report", "kind": "oneshot", "after": ["web", "network"], "output": "console",
       "start": [{"args": ["sh", "/report"]}]}
  - path: report
    contents: |
      wget -qO- http://127.0.0.1/
      ip address show eth0
      cat /etc/resolv.conf
      awk '$2 == "/" { print "root:", $1, $3, $4 }' /proc/mounts
      poweroff
