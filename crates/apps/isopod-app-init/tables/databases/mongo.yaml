  mongo:
    image: mongo:{{or .mongo_version "8.0"}}
    restart: unless-stopped
    environment:
      MONGO_INITDB_ROOT_USERNAME: app
      MONGO_INITDB_ROOT_PASSWORD: ${MONGO_PASSWORD:?}
    volumes:
      - mongo:/data/db
    # The temporary server of the first start listens only on 127.0.0.1.
    healthcheck: {test: "bash -c ': </dev/tcp/$$HOSTNAME/27017'", interval: 10s, start_period: 2m}
    labels:
      isopod.io/backup-command: mongodump --quiet --archive -u app -p "$$MONGO_INITDB_ROOT_PASSWORD"
