{{if .js_build}}
{{part "assets"}}

{{end}}
{{if .go_tool}}
FROM golang:1.26 AS tool
RUN CGO_ENABLED=0 go install {{.go_tool}}

{{end}}
FROM golang:{{.version}} AS build
WORKDIR /app
{{if not .needs_source}}
COPY go.mod go.sum ./
RUN go mod download
{{end}}
COPY {{if .js_build}}--from=assets /app{{else}}.{{end}} .
{{if .templ}}
RUN --mount=type=cache,target=/root/.cache/go-build go run github.com/a-h/templ/cmd/templ@{{.templ}} generate
{{end}}
{{if not .has_sums}}
RUN {{if not .has_module}}go mod init app && {{end}}go mod tidy
{{end}}
RUN --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED={{if .cgo}}1{{else}}0{{end}} go build{{.tags}} -o {{.output}} {{.main}}
# The program may read any other file, such as a template.
RUN rm -rf vendor && find . -name '*.go' -delete && find . -type d -empty -delete

FROM debian:trixie-slim
{{part "packages"}}
{{part "user"}}
{{if .go_tool}}
COPY --from=tool /go/bin /usr/local/bin
{{end}}
COPY --from=build --chown=app:app /app ./
USER app
ENV PATH=/app/bin:$PATH
{{part "start"}}
