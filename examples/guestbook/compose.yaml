# A guest book: a front end, two replicas of a web server, a cache and a database, each built from
# Debian's packages on the image `debian-base` (scripts/demo makes it).
services:
  front:
    build: ./front
    ports: ["127.0.0.1:${PORT:-8080}:80"]
    depends_on:
      web: {condition: service_healthy}
    healthcheck:
      test: ["CMD", "curl", "-fs", "-o", "/dev/null", "http://127.0.0.1/health"]
      interval: 1s
      start_period: 30s
    networks: [outside, inside]
    stop_grace_period: 2s

  web:
    build: ./web
    environment: {DATABASE: database, CACHE: cache}
    secrets: [password]
    depends_on:
      database: {condition: service_healthy}
      cache: {condition: service_healthy}
    deploy:
      replicas: 2
      resources:
        limits: {cpus: "0.5", memory: 64M, pids: 32}
    read_only: true
    healthcheck:
      test: ["CMD", "python3", "-c", "import urllib.request as u; u.urlopen('http://127.0.0.1:8000/health')"]
      interval: 1s
      start_period: 30s
    networks: [inside]
    stop_grace_period: 2s

  cache:
    build: ./cache
    read_only: true
    tmpfs: [/data]
    healthcheck: {test: ["CMD", "redis-cli", "ping"], interval: 1s, start_period: 30s}
    networks: [inside]

  database:
    build: ./database
    secrets: [password]
    volumes: ["entries:/var/lib/postgresql/data"]
    shm_size: 128m
    healthcheck: {test: ["CMD", "pg_isready", "-h", "127.0.0.1"], interval: 1s, start_period: 60s}
    networks: [inside]

networks:
  outside:
  # Reachable only by the front end and its servers.
  inside:
    internal: true

volumes:
  entries:

secrets:
  password:
    file: ./password.txt
