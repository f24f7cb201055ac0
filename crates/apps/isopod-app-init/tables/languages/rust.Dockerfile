FROM rust:{{.version}} AS build
WORKDIR /app
{{if .sqlx_offline}}
ENV SQLX_OFFLINE=true
{{end}}
COPY . .
# Cargo goes by modification times, and the cache may come from another version of the source.
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/app/target,sharing=locked \
    find . -path ./target -prune -o -type f -exec touch {} + \
    && find target -maxdepth 2 -type f -executable -delete \
    && cargo build --release{{if .locked}} --locked{{end}} \
    && mkdir /programs \
    && find target/release -maxdepth 1 -type f -executable -exec cp {} /programs \;
# The program may read any other file, such as a template.
RUN find . -name '*.rs' -delete && mkdir -p target && mv /programs target/release

FROM debian:trixie-slim
{{part "packages"}}
{{part "user"}}
COPY --from=build --chown=app:app /app ./
USER app
{{if .rocket}}
ENV ROCKET_ADDRESS=0.0.0.0 ROCKET_PORT={{.port}}
{{end}}
{{part "start"}}
