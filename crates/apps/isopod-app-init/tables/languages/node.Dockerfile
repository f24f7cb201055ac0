FROM node:{{.node}} AS build
WORKDIR /app
{{if .next}}
ENV NEXT_TELEMETRY_DISABLED=1
{{end}}
{{if .has_homepage}}
ENV PUBLIC_URL=/
{{end}}
{{part "javascript"}}
{{if .prisma}}
RUN DATABASE_URL={{.prisma}}://build npx prisma generate
{{end}}
{{if and .js_build .sql}}
# The build may load modules that insist on a database's address. It connects to none.
RUN {{range $name, $_ := .environment}}{{if eq $name "DATABASE_URL" "POSTGRES_URL"}}{{$name}}={{$.sql_scheme}}://build/build {{end}}{{end}}{{.js_build}}
{{else if .js_build}}
RUN {{.js_build}}
{{end}}
{{if .site}}
{{if eq .site "."}}
RUN rm -rf node_modules .npmrc
{{end}}

{{part "nginx"}}
{{else}}
{{if .standalone}}
RUN cp -r .next/static .next/standalone/.next/ \
    && if [ -d public ]; then cp -r public .next/standalone/; fi
{{else if .js_prune}}
RUN --mount=type=cache,target={{.js_cache}} {{.js_prune}}
{{end}}
RUN rm -f .npmrc

FROM node:{{.node}}-slim
{{if .packages}}
{{part "packages"}}
{{end}}
{{if and .js_setup .js_at_run_time}}
RUN {{.js_setup}}
{{end}}
RUN install -d -o node -g node /app{{range .volumes}} {{.}}{{end}}
WORKDIR /app
COPY --from=build --chown=node:node /app{{if .standalone}}/.next/standalone{{end}} ./
USER node
ENV NODE_ENV=production HOST=0.0.0.0 PATH=/app/node_modules/.bin:$PATH
{{part "start"}}
{{end}}
