  postgres:
    image: postgres:18
    init: true
    restart: unless-stopped
    shm_size: 256m
    environment:
      POSTGRES_USER: app
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?}
    volumes:
      - postgres:/var/lib/postgresql
{{if .schema}}
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
{{end}}
    healthcheck: {test: pg_isready -h localhost -U app -d app, interval: 5s, start_period: 2m}
    labels:
      isopod.io/backup-command: pg_dumpall -U app
