FROM golang:{{.version}} AS build
WORKDIR /app
{{if not .needs_source}}
COPY go.mod go.su[m] ./
RUN go mod download
{{end}}
COPY . .
RUN --mount=type=cache,target=/root/.cache/go-build \
    CGO_ENABLED={{if .cgo}}1{{else}}0{{end}} go build -trimpath -o {{.output}} {{.main}}
# The program may read any other file, such as a template.
RUN rm -rf vendor && find . -name '*.go' -delete && find . -type d -empty -delete

FROM debian:trixie-slim
{{part "packages"}}
{{part "user"}}
COPY --from=build --chown=app:app /app ./
USER app
ENV PATH=/app/bin:$PATH
{{part "start"}}
