  mysql:
    image: mysql:8.4
    restart: unless-stopped
    environment:
      MYSQL_DATABASE: app
      MYSQL_USER: app
      MYSQL_PASSWORD: ${MYSQL_PASSWORD:?}
      # The image logs a random password for root, so keep that account off the network.
      MYSQL_RANDOM_ROOT_PASSWORD: "yes"
      MYSQL_ROOT_HOST: localhost
    volumes:
      - mysql:/var/lib/mysql
{{if .schema}}
    configs: [{source: schema, target: /docker-entrypoint-initdb.d/schema.sql}]
{{end}}
    healthcheck:
      test: MYSQL_PWD=$$MYSQL_PASSWORD mysqladmin -h 127.0.0.1 -u app ping
      interval: 5s
      start_period: 2m
    labels:
      isopod.io/backup-command: MYSQL_PWD=$$MYSQL_PASSWORD mysqldump -u app --no-tablespaces --single-transaction app
