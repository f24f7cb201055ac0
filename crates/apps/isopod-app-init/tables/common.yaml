# The rules that follow a language's own.
- {if: not .own_dockerfile, set: {port: '8000'}}
- if: and .site (not .own_dockerfile)
  set: {check: 'wget -q --spider http://127.0.0.1:{{.port}}/.health'}
# A bare connection logs nothing, whichever hosts and paths the program accepts. The container's own
# name also tells a server that listens only on 127.0.0.1 from one that the proxy can reach.
- if: not .own_dockerfile
  set: {check: "bash -c ': </dev/tcp/$HOSTNAME/{{.port}}'"}
- text: '{{join .url_variables " "}}'
  match: '(\w+)'
  each: true
  environment: {'{{.it}}': '{{if .domain}}https://{{.domain}}{{else}}http://localhost:{{.port}}{{end}}'}
# A directory `data` that Git ignores, or that Apache hides, has the files that the program writes.
- {file: '\.gitignore', match: &ignores_data '(?m)^/?data(?:/\**)?\s*$', mark: writes_data}
- {file: '\.gitignore', match: '(?m)^!/?data/[^.\s]', replace: {writes_data: ''}}
- {file: 'data/\.htaccess', mark: writes_data}
- {if: or .site .own_dockerfile, replace: {writes_data: ''}}
- if: .writes_data
  volumes: {files: /app/data}
  note: 'the directory `data` becomes the volume `files`, which later releases leave as it is'
- {if: .writes_data, file: '\.gitignore', match: *ignores_data, add: {ignored: 'data/* !data/.htaccess'}}
- if: .guessed_port
  note: 'the source names no port: unless the program listens on {{.port}}, pass --port'
- if: and .postgres .mysql
  note: the dependencies allow PostgreSQL and MySQL, and the project has the first
- file: '\.env\.(?:example|sample|template|dist)'
  note: '{{.path}} lists variables: store those that production needs with `isopod env set`'
- if: .unknown_sqlite
  note: 'each release deletes an SQLite file outside a volume: move it into one, or run `isopod init --add postgres`'
