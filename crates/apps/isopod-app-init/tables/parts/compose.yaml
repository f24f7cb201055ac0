services:
{{range $index, $service := .services}}
{{if $index}}

{{end}}
  {{$service.name}}:
    build: .
    pull_policy: build
{{if $service.command}}
    command: {{literal (exec $service.command)}}
{{end}}
{{if not $.own_dockerfile}}
    init: true
{{end}}
    restart: {{if eq $service.name "release"}}"no"{{else}}unless-stopped{{end}}
{{if and $index $.stop_signal}}
    stop_signal: {{$.stop_signal}}
{{end}}
{{if not $.site}}
    x-stored-variables: true
{{end}}
{{if and $.environment $index}}
    environment: *environment
{{else if $.environment}}
    environment:{{if gt (len $.services) 1}} &environment{{end}}
{{range $name, $value := $.environment}}
      {{$name}}: {{scalar $value}}
{{end}}
{{end}}
{{if $.volumes}}
    volumes:
{{range $name, $path := $.volumes}}
      - {{$name}}:{{$path}}
{{end}}
{{end}}
{{if or $.databases $service.awaits_release}}
    depends_on:
{{range $.databases}}
      {{.}}: {condition: service_healthy}
{{end}}
{{if $service.awaits_release}}
      release: {condition: service_completed_successfully}
{{end}}
{{end}}
{{if eq $service.name "web"}}
{{if $.domain}}
    x-isopod: {domain: {{quote $.domain}}, port: {{$.port}}}
{{else if $.port}}
    ports: ["127.0.0.1:{{$.port}}:{{$.port}}"]
{{end}}
{{if $.check}}
    healthcheck: {test: {{literal (quote $.check)}}, interval: 5s, start_period: 2m}
{{end}}
{{end}}
{{if or $service.replicas $service.starts_first}}
    deploy:
{{if $service.replicas}}
      replicas: {{$service.replicas}}
{{end}}
{{if $service.starts_first}}
      update_config: {order: start-first{{if $.volumes}}, x-share-volumes: true{{end}}}
{{end}}
{{end}}
{{end}}
{{range .databases}}

{{part .}}
{{end}}
{{if or .databases .volumes}}

volumes:
{{range $name, $_ := .volumes}}
  {{$name}}:
{{end}}
{{range .databases}}
  {{.}}:
{{end}}
{{end}}
{{if and .schema .sql}}

configs:
  schema:
    file: {{.schema}}
{{end}}
{{if .passwords}}

# The server makes these passwords at the first deployment, and keeps them.
x-isopod:
  generate:
{{range .passwords}}
    - {{.}}
{{end}}
{{end}}
