# A web appliance: an onboot step writes a page, and an unprivileged container serves it.
kernel:
  image: isopod/kernel
  cmdline: console=ttyS0 quiet
init:
  - isopod/init
volumes:
  - name: site
onboot:
  - name: page
    image: isopod/toolbox
    command: [sh, -c, 'echo "Hello from isopod on Linux $(uname -r)" >/www/index.html']
    readonly: true
    binds:
      - site:/www
services:
  - name: web
    image: isopod/toolbox
    command: [httpd, -f, -p, "80", -h, /www]
    uid: web
    gid: web
    ambient: [CAP_NET_BIND_SERVICE]
    readonly: true
    binds:
      - site:/www:ro
    restart: always
    healthcheck:
      http: http://127.0.0.1:80/
