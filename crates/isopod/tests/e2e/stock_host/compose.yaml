name: shop
services:
  web:
    build: .
    init: true
    restart: unless-stopped
    stop_signal: SIGUSR1
    mem_limit: 64m
    ports: ["${PORT}:80"]
    volumes: ["data:/data"]
  sidecar:
    image: base
    command: ["sleep", "1000000"]
    network_mode: service:web
    restart: always
    stop_grace_period: 1s
volumes:
  data:
