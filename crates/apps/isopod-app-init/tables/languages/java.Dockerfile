{{if eq .manager "maven"}}
FROM maven:3-eclipse-temurin-{{.version}} AS build
WORKDIR /app
COPY . .
RUN --mount=type=cache,target=/root/.m2 mvn --batch-mode -DskipTests package
{{else}}
FROM {{if .gradle}}eclipse-temurin:{{.version}}-jdk{{else}}gradle:jdk{{.version}}{{end}} AS build
WORKDIR /app
COPY . .
RUN --mount=type=cache,target=/root/.gradle,sharing=locked \
    GRADLE_USER_HOME=/root/.gradle {{or .gradle "gradle"}} --no-daemon assemble
{{end}}
{{if not .keeps_layout}}
# The largest archive is the one that includes the dependencies.
RUN cp "$(find . -path '*/{{.libraries}}/*.[jw]ar' -exec ls -S {} + | head -n 1)" app.jar
{{end}}

FROM eclipse-temurin:{{.version}}-jre
{{part "user"}}
{{if .keeps_layout}}
COPY --from=build /app/{{.output}} {{.output}}
{{else}}
COPY --from=build /app/app.jar ./
{{end}}
USER app
{{if .spring}}
ENV SERVER_PORT={{.port}} SERVER_FORWARDHEADERSSTRATEGY=native
{{else if .quarkus}}
ENV QUARKUS_HTTP_PORT={{.port}}
{{end}}
{{part "start"}}
