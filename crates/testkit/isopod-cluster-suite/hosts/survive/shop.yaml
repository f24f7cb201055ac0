# Overrides for examples/shop: two copies, and less work for an emulated processor.
x-isopod: {copies: 2}

x-rarely: &rarely {interval: 10m, timeout: 1m, start_interval: 5s, start_period: 10m}

services:
  nginx:
    build: !reset null
    x-isopod: !reset null
    ports: ["8080:8080"]
  web:
    build: !reset null
    command: [gunicorn, --bind, "0.0.0.0:8000", --timeout, "600", shop.wsgi]
    healthcheck: *rarely
  worker:
    build: !reset null
  migrate:
    build: !reset null
  db:
    build: !reset null
    healthcheck: {<<: *rarely, test: "/usr/lib/postgresql/*/bin/pg_isready -h localhost"}
  redis:
    build: !reset null
    # By default Redis answers up to a second before it syncs.
    command: [redis-server, --protected-mode, "no", --dir, /var/lib/redis, --appendonly, "yes", --appendfsync, always, --hz, "1"]
    ports: ["0.0.0.0:6379:6379"]
    healthcheck: *rarely
