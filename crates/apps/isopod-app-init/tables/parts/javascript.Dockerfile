{{if .js_setup}}
RUN {{.js_setup}}
{{end}}
{{if .js_needs_source}}
COPY . .
{{else}}
COPY {{join .js_manifests " "}} ./
{{end}}
RUN --mount=type=cache,target={{.js_cache}} {{.js_install}}
{{if not .js_needs_source}}
COPY . .
{{end}}
