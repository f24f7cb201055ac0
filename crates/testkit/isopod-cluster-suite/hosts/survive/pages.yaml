name: pages
services:
  pages:
    image: shop-base
    restart: always
    command: [python3, -m, http.server, "8001", --directory, /srv]
    stop_grace_period: 1s
    ports: ["8001:8001"]
    deploy: {replicas: 3}
