ARG BASE=debian:12-slim

FROM ${BASE} AS packages
COPY packages.txt /
# A base that has the packages already needs no network.
RUN xargs dpkg --status </packages.txt >/dev/null 2>&1 || { \
        apt-get update && \
        DEBIAN_FRONTEND=noninteractive xargs apt-get install -y --no-install-recommends </packages.txt && \
        rm -rf /var/lib/apt/lists/*; }
RUN useradd --uid 1000 shop && install -d -o shop /srv/uploads

FROM packages AS servers
COPY --chmod=755 start-postgres /usr/local/bin/

FROM packages AS app
ENV DJANGO_SETTINGS_MODULE=shop.settings PYTHONUNBUFFERED=1
WORKDIR /app
COPY app .
USER shop
