  mariadb:
    image: mariadb:11.8
    restart: unless-stopped
    environment:
      MARIADB_DATABASE: app
      MARIADB_USER: app
      MARIADB_PASSWORD: ${MARIADB_PASSWORD:?}
      # The image logs a random password for root, so keep that account off the network.
      MARIADB_RANDOM_ROOT_PASSWORD: "yes"
      MARIADB_ROOT_HOST: localhost
    volumes:
      - mariadb:/var/lib/mysql
{{if .schema}}
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
{{end}}
    healthcheck: {test: healthcheck.sh --connect --innodb_initialized, interval: 5s, start_period: 2m}
    labels:
      isopod.io/backup-command: MYSQL_PWD=$$MARIADB_PASSWORD mariadb-dump -u app --single-transaction app
