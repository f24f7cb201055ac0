{{if .js_build}}
{{part "assets"}}

{{end}}
{{if or .runs_tool .build_database}}
FROM rust:1 AS tool
RUN cargo install {{.tool}} --locked --no-default-features --features {{.backend}} --root /opt

{{end}}
FROM rust:{{.version}} AS build
WORKDIR /app
{{if .builds_with_node}}
{{part "node"}}
{{part "javascript"}}
{{end}}
{{if .sqlx_offline}}
ENV SQLX_OFFLINE=true
{{end}}
{{if .unstable}}
ENV RUSTC_BOOTSTRAP=1
{{end}}
{{if .build_database}}
# sqlx checks each query against a database while it compiles. After `cargo sqlx prepare` it needs none.
COPY --from=tool /opt/bin /usr/local/bin
{{if eq .build_database "postgres"}}
RUN apt-get update && apt-get install -y --no-install-recommends postgresql
ENV DATABASE_URL=postgres:///build?host=/var/run/postgresql&user=root
{{else}}
ENV DATABASE_URL=sqlite:/tmp/build.db
{{end}}
{{end}}
COPY {{if .js_build}}--from=assets /app{{else}}.{{end}} .
# Cargo goes by modification times, and the cache may come from another version of the source.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/app/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && find target -maxdepth 2 -type f -executable -delete \
{{if eq .build_database "postgres"}}
    && service postgresql start && su postgres -c 'createuser --superuser root' \
{{end}}
{{if .build_database}}
    && sqlx database setup \
{{end}}
    && cargo build --release{{if .locked}} --locked{{end}} \
    && mkdir /programs \
    && find target/release -maxdepth 1 -type f -executable -exec cp {} /programs \;
# The program may read any other file, such as a template.
RUN {{if .builds_with_node}}rm -rf node_modules .npmrc && {{end}}find . -name '*.rs' -delete && mkdir -p target && mv /programs target/release

FROM debian:trixie-slim
{{part "packages"}}
{{part "user"}}
{{if .runs_tool}}
COPY --from=tool /opt/bin /usr/local/bin
{{end}}
COPY --from=build --chown=app:app /app ./
USER app
{{if .rocket}}
ENV ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT={{.port}}
{{end}}
{{part "start"}}
