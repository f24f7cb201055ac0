# A Django shop behind nginx, with a worker, a migration, PostgreSQL and Redis. See README.md.
name: shop

x-app: &app
  build: {context: ., target: app, args: {BASE: "${BASE:-debian:12-slim}"}}
  image: shop-app
  env_file: .env
  secrets: [db_password]

x-servers: &servers
  build: {context: ., target: servers, args: {BASE: "${BASE:-debian:12-slim}"}}
  image: shop-servers
  restart: unless-stopped

x-start-first: &start-first
  update_config: {order: start-first, x-share-volumes: true}

services:
  nginx:
    <<: *servers
    command: [nginx, -g, daemon off;]
    stop_signal: SIGQUIT
    volumes: ["./nginx.conf:/etc/nginx/nginx.conf:ro", "uploads:/srv/uploads:ro"]
    depends_on: {web: {condition: service_healthy}}
    x-isopod: {domain: "${DOMAIN}", port: 8080}

  web:
    <<: *app
    restart: unless-stopped
    command: [gunicorn, --bind, "0.0.0.0:8000", --workers, "2", shop.wsgi]
    expose: ["8000"]
    volumes: ["uploads:/srv/uploads"]
    healthcheck: {test: "curl -fsS http://localhost:8000/", interval: 2s, start_period: 2m}
    deploy: *start-first
    depends_on:
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_healthy}

  worker:
    <<: *app
    restart: unless-stopped
    init: true
    command: [python3, -m, orders.worker]
    volumes: ["uploads:/srv/uploads"]
    # It migrates nothing on its volume, so a failed release may stop it at any moment.
    deploy: {update_config: {failure_action: rollback}}
    depends_on:
      migrate: {condition: service_completed_successfully}
      redis: {condition: service_healthy}

  migrate:
    <<: *app
    command: [python3, -m, django, migrate, --no-input]
    depends_on: {db: {condition: service_healthy}}

  db:
    <<: *servers
    user: postgres
    init: true
    command: [start-postgres]
    stop_signal: SIGINT
    secrets: [db_password]
    volumes: ["pg_data:/var/lib/postgresql"]
    healthcheck: {test: "pg_isready -h localhost", interval: 2s, start_period: 2m}

  redis:
    <<: *servers
    user: redis
    command: [redis-server, --protected-mode, "no", --dir, /var/lib/redis, --appendonly, "yes"]
    volumes: ["redis_data:/var/lib/redis"]
    healthcheck: {test: "redis-cli ping", interval: 2s, start_period: 1m}

secrets:
  db_password: {file: db_password.txt}

volumes:
  pg_data:
  redis_data:
  uploads:
