{{if eq .manager "maven"}}
FROM maven:3-eclipse-temurin-{{.version}} AS build
WORKDIR /app
COPY . .
RUN --mount=type=cache,target=/root/.m2 mvn --batch-mode -DskipTests package{{.goals}}
{{else}}
FROM {{if .gradle}}eclipse-temurin:{{.version}}-jdk{{else}}gradle:jdk{{.version}}{{end}} AS build
WORKDIR /app
COPY . .
RUN --mount=type=cache,target=/root/.gradle,sharing=locked \
    GRADLE_USER_HOME=/root/.gradle {{or .gradle "gradle"}} --no-daemon assemble
{{end}}
{{if not .keeps_layout}}
# The largest archive is the one that includes the dependencies.
RUN cp "$(find . -path '*/{{.libraries}}/*.{{if .tomcat}}war{{else}}[jw]ar{{end}}' -exec ls -S {} + | head -n 1)" app.jar
{{end}}
{{if .tomcat}}
RUN mkdir /site && cd /site && jar -xf /app/app.jar

FROM tomcat:{{.tomcat}}-jre{{.version}}-temurin
RUN mkdir -p conf/Catalina/localhost && sed -i 's/port="8080"/port="{{.port}}"/' conf/server.xml
{{else}}

FROM eclipse-temurin:{{.version}}-jre
{{end}}
{{if .packages}}
{{part "packages"}}
{{end}}
{{part "user"}}
{{if .tomcat}}
COPY --from=build /site /usr/local/tomcat/webapps/ROOT
{{else if .keeps_layout}}
COPY --from=build /app/{{.output}} {{.output}}
{{else}}
COPY --from=build /app/app.jar ./
{{end}}
{{if .has_webapp}}
COPY src/main/webapp src/main/webapp
{{end}}
{{if .reads_resources}}
COPY --chown=app:app src/main/resources src/main/resources
{{end}}
USER app
{{if .spring}}
ENV SERVER_PORT={{.port}} SERVER_FORWARDHEADERSSTRATEGY=native
{{else if .quarkus}}
ENV QUARKUS_HTTP_PORT={{.port}}
{{end}}
{{part "start"}}
