# The rules that follow a language's own.
# A program that ignores PORT has its port in its settings, in the default of a flag, or at least in its README.
- if: &port_is_open and .guessed_port (not .port)
  source: '.*'
  match: '(?i)\b(?:(?:http|listen|server)_)?(?:addr(?:ess)?|bind|listen)\b[^\n\d]{0,40}["'' ](?:localhost|127\.0\.0\.1):(\d{4,5})["''\n]'
  except: &other_ports '25|443|465|587|1025|2525|3306|5432|5672|6060|6379|9200|11211|27017'
  as: port
  set: {loopback: '{{.path}}'}
- if: *port_is_open
  source: '.*\.(?:ya?ml|toml|json|conf|ini|properties)|\.env\..*'
  match: '(?im)^\s*"?(?:(?:app|http|listen|server|web)[._]?)?port"?\s*[:=]\s*"?(\d{4,5})\b'
  except: *other_ports
  as: port
- if: *port_is_open
  source: '.*'
  match: '(?:(?:\b(?i:(?:default|http|listen|server)_?)?(?:[pP]ort|PORT)\b|"(?:addr|bind|listen|\w+_PORT)")[^\n\d]{0,60}?["= (:](?:[\d.]{7,9}:)?)(80|\d{4,5})\b'
  except: *other_ports
  as: port
- {if: *port_is_open, file: '(?i:readme.*)', match: 'http://(?:localhost|127\.0\.0\.1|0\.0\.0\.0):(\d{2,5})', as: port}
- if: *port_is_open
  note: 'the source names no port: unless the program listens on {{or .usual_port "8000"}}, pass --port'
- {if: not .own_dockerfile, set: {port: '{{or .usual_port "8000"}}'}}
- if: and .loopback .web (not .own_dockerfile)
  source: '.*'
  match: '(?i)(?:admin|debug|management|metrics|pprof)[\w.-]*(?:\(\w+)?["'' :=(,]+(?:localhost|127\.0\.0\.1)|(?:localhost|127\.0\.0\.1):\d+", *\w*(?:admin|debug|metrics|pprof)'
  replace: {loopback: ''}
  note: '{{.path}} has a private port, so nothing on 127.0.0.1 is published: the one for visitors must be on 0.0.0.0'
- if: and .loopback .web (not .own_dockerfile)
  set: {inner_port: '{{.port}}', check: 'sh /relay.sh </dev/null'}
  replace: {port: '{{if eq .port "8000"}}8001{{else}}8000{{end}}'}
  add: {packages: socat}
  note: '{{.loopback}} listens on 127.0.0.1, so the image has a relay, through which visitors reach it'
# A program may have its own names for the address on which it listens.
- if: not (or .site .own_dockerfile)
  reads: '(?:APP|HTTP|LISTEN|SERVER|SRV|WEB)_PORT'
  each: true
  add: {defaults: '{{.it}}={{or .inner_port .port}}'}
- if: and (eq .language "Go" "Rust") (not .own_dockerfile)
  reads: '(?:(?:APP|LISTEN|SERVER)_)?HOST'
  each: true
  add: {defaults: '{{.it}}=0.0.0.0'}
# Without a variable for the port, the one for the address has both.
- {reads: '(?:(?:APP|HTTP|LISTEN|SERVER|SRV|WEB)_)?PORT', mark: has_port_variable}
- if: and (eq .language "Go" "Rust") (not (or .has_port_variable .own_dockerfile))
  reads: '(?:(?:APP|BIND|HTTP|HTTP_LISTEN|LISTEN|SERVER)_)?ADDR|(?:BIND|HTTP|LISTEN|SERVER)_ADDRESS'
  each: true
  add: {defaults: '{{.it}}=0.0.0.0:{{or .inner_port .port}}'}
- {if: eq .language "Go", source: '.*\.go', match: '(?:Listen(?:AndServe)?|Run|Start)\(os\.Getenv\("PORT"\)', set: {port_prefix: ':'}}
- {if: eq .language "Go", file: '\.env(?:\.\w+)?', match: '(?m)^PORT *= *["'']?:\d', set: {port_prefix: ':'}}
# The program ends without these variables, if it reads them as it starts.
- if: not (or .site .own_dockerfile)
  source: '.*\.py'
  match: '(?m)^[^#\n]*\b(?:environ\[|config\(|env(?:\.(?:str|int|bool|list))?\()["'']([A-Z][A-Z0-9_]*)["''](?:, *cast=\w+)?[)\]](?:[^ ]| [^=]|$)'
  each: true
  add: {required: '{{.it}}'}
- {if: .required, source: '.*\.py', match: '["'']([A-Z][A-Z0-9_]*)["''] (?:not )?in (?:os\.)?environ', each: true, add: {optional: '{{.it}}'}}
- {if: .required, source: '.*\.py', match: 'if (?:not )?(?:os\.)?(?:getenv|environ\.get)\(["'']([A-Z][A-Z0-9_]*)', each: true, add: {optional: '{{.it}}'}}
- {if: not .own_dockerfile, source: '.*\.rs', match: 'var\("([A-Z][A-Z0-9_]*)"\)\s*(?:\.(?:expect|unwrap)\(|\?)', each: true, add: {required: '{{.it}}'}}
- if: and .site (not .own_dockerfile)
  set: {check: 'wget -q --spider http://127.0.0.1:{{.port}}/.health'}
# A bare connection logs nothing, whichever hosts and paths the program accepts. The container's own
# name also tells a server that listens only on 127.0.0.1 from one that the proxy can reach.
- if: not .own_dockerfile
  set: {check: "bash -c ': </dev/tcp/$HOSTNAME/{{.port}}'"}
- {if: not .own_dockerfile, text: '{{join .required " "}}', match: '\b((?:APP|SITE)_URL|CORS_ORIGIN)\b', each: true, add: {url_variables: '{{.it}}'}}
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
- {if: &is_program not (or .site .own_dockerfile .django), file: '\.gitignore', match: '(?m)^/?((?:public/|static/)?uploads?)(?:/\**)?\s*$', as: uploads}
- {if: *is_program, file: '((?:public/|static/)?uploads?)/\.(?:gitkeep|keep|gitignore)', as: uploads}
- {if: and (eq .language "PHP") (not .own_dockerfile), file: '\.gitignore', match: '(?m)^/?(content)/\*\s*$', as: uploads}
- if: .uploads
  volumes: {uploads: '/app/{{.uploads}}'}
  note: 'the directory `{{.uploads}}` becomes the volume `uploads`, which later releases leave as it is'
# Keys that only the program itself needs to know. Rack wants 64 characters.
- if: not (or .site .django .symfony .laravel)
  reads: '(?:(?:ACCESS_TOKEN|APP|AUTH|BETTER_AUTH|COOKIE|CSRF|FLASK|JWT(?:_ACCESS|_REFRESH)?|PAYLOAD|REFRESH_TOKEN|(?:EXPRESS_)?SESSION|TOKEN)_)?SECRET(?:_KEY)?|(?:COOKIE|FLASK|JWT|SESSION)_KEY|SECURITY_PASSWORD_SALT'
  each: true
  passwords: ['{{.it}}']
  environment: {'{{.it}}': '{{printf "${%s:?}" .it}}{{if eq .language "Ruby"}}{{printf "${%s:?}" .it}}{{end}}'}
- if: and .postgres .mysql
  note: the dependencies allow PostgreSQL and MySQL, and the project has the first
- file: '\.env\.(?:example|sample|template|dist)'
  note: '{{.path}} lists variables: store those that production needs with `isopod env set`'

# An SQLite file belongs into a volume. A variable leads the program there, or else a link at each place that its source may mean.
- {if: or .postgres .mysql .mariadb, replace: {unknown_sqlite: ''}}
- if: and .unknown_sqlite .sqlite_url (not .own_dockerfile)
  reads: '(?:SQLALCHEMY_)?DATABASE_UR[IL]'
  each: true
  mark: moves_sqlite
  environment: {'{{.it}}': '{{.sqlite_url}}'}
- if: &has_fixed_path and .unknown_sqlite (not .moves_sqlite) (not .own_dockerfile)
  source: '.*'
  match: '["''](?:(?:jdbc:)?sqlite3?:(?://)?|file:)?(?:/\.\./|\.?/?)(\w[\w/-]*\.(?:db|sqlite3?))["''?]'
  each: true
  add: {sqlite_files: '{{.it}}{{if .has_instance}} instance/{{.it}}{{end}}{{if ne (directory .path) "."}}{{if eq .language "Python" "Node" "PHP"}} {{directory .path}}/{{.it}}{{end}}{{end}}'}
- if: *has_fixed_path
  source: '.*\.(?:ya?ml|properties)'
  match: '(?m)[: ](?:\./)?(\w[\w/-]*\.(?:db|sqlite3?))$'
  each: true
  add: {sqlite_files: '{{.it}}'}
- if: and .unknown_sqlite (not (or .moves_sqlite .sqlite_files .own_dockerfile))
  reads: '(?:DATABASE|DB|SQLITE(?:_DB)?)_(?:FILE|PATH)'
  each: true
  mark: moves_sqlite
  environment: {'{{.it}}': /data/app.db}
- {if: and .unknown_sqlite (not .own_dockerfile), reads: '(?:DATABASE|DB)_(?:\w+_)?DIALECT', add: {defaults: '{{.it}}=sqlite'}}
- {if: or .moves_sqlite .sqlite_files, mark: sqlite, volumes: {data: /data}}
- if: .sqlite_files
  note: 'SQLite files are kept in the volume `data`, if the program opens them as {{join .sqlite_files " or "}}'
- if: and .unknown_sqlite (not .moves_sqlite) (not .sqlite_files)
  note: 'each release deletes an SQLite file outside a volume: move it into one, or run `isopod init --add postgres`'

# The author loads this file by hand. It goes only into a new database, and never with accounts, whose passwords are public.
- if: not (or .release .migrate .migrates_at_start .own_dockerfile .site)
  file: '(?:(?:app|config|data|database|db|sql|src/main/resources)/)?(?:create_tables|database|db|init|schema|tables)\.sql|\w+/schema\.sql'
  match: '(?is)\A(.*create table.*)'
  except: '(?is).*(?:create database|\nuse |\n\\c|owner to|\ngrant ).*|.*passw.*insert .*'
  set: {schema: '{{.path}}'}
# A program that makes its own tables may fail if they exist, or skip its other first steps.
- if: .schema
  source: '.*'
  match: '(?i)create table|automigrate|\.sync\(|create_all|synchronize|ddl-auto\W+(?:create|update)|generate-ddl\W+true|(?:init\.|initialization-)mode'
  replace: {schema: ''}
- {uses: '(?:flyway|liquibase).*', replace: {schema: ''}}
- {if: .schema, source: '.*', match: '\.sql\b', mark: reads_schema}
- {if: .reads_schema, source: '.*\.py', match: '(?:click|cli)\.command\(.init-?db', replace: {reads_schema: ''}}
- {if: or .reads_schema (not (or (and .sqlite_files (ne .language "Java")) .postgres .mysql .mariadb)), replace: {schema: ''}}
- {if: .schema, note: 'a new database starts with {{.schema}}, and later changes of that file do not reach it'}
- {if: and .schema .sqlite_files, add: {packages: sqlite3}}
