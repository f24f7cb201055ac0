  redis:
    image: redis:8
    restart: unless-stopped
    command: [--appendonly, "yes", --requirepass, "${REDIS_PASSWORD:?}"]
    environment:
      REDISCLI_AUTH: ${REDIS_PASSWORD:?}
    volumes:
      - redis:/data
    healthcheck: {test: redis-cli ping | grep -q PONG, interval: 5s, start_period: 2m}
