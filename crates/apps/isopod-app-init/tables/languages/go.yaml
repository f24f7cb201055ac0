# Since Go 1.21 the line names a toolchain. Before, it named only the language's version.
- {file: 'go\.mod', match: '(?m)^toolchain go(1\.\d+)', as: version}
- {file: 'go\.mod', match: '(?m)^go (1\.(?:2[1-9]|[3-9]\d))', as: version}
- {set: {version: '1.26'}, add: {packages: ca-certificates tzdata, ignored: bin}}
- {file: 'vendor/modules\.txt|go\.work', mark: needs_source}
- {file: 'go\.mod', mark: has_module}
- {file: 'go\.sum|vendor/modules\.txt', mark: has_sums}
- {if: not .has_sums, mark: needs_source}
- {file: '.*_templ\.go', mark: has_generated}
- {if: not .has_generated, file: 'go\.mod', match: 'github\.com/a-h/templ (v\S+)', as: templ}
- {file: 'go\.mod', match: '=>\s*\.', mark: needs_source}

# A program with several drivers stays on SQLite, unless a variable leads it elsewhere.
- {uses: &sqlite '(?:indirect:)?(?:github\.com/mattn/go-sqlite3|github\.com/ncruces/go-sqlite3|modernc\.org/sqlite)', mark: prefers_sqlite}
- {reads: '(?:DATABASE|DB|POSTGRES|PG|MYSQL)_?(?:UR[IL]|HOST)', replace: {prefers_sqlite: ''}}
- {if: not .prefers_sqlite, uses: 'github\.com/(?:lib/pq|jackc/pgx.*)|gorm\.io/driver/postgres', mark: postgres}
- {if: not .prefers_sqlite, uses: 'github\.com/go-sql-driver/mysql|gorm\.io/driver/mysql', mark: mysql}
- {uses: 'go\.mongodb\.org/mongo-driver.*', mark: mongo}
- {uses: 'github\.com/(?:redis/go-redis|go-redis/redis|gomodule/redigo|hibiken/asynq).*', mark: redis}
- {uses: '(?:indirect:)?github\.com/(?:mattn/go-sqlite3|confluentinc/confluent-kafka-go.*)', mark: cgo}
- {if: .cgo, source: '.*\.go', match: '(?i)using fts5', set: {tags: ' -tags sqlite_fts5'}}
- {uses: *sqlite, if: not (or .postgres .mysql), mark: unknown_sqlite}
- {uses: 'github\.com/gin-gonic/gin', environment: {GIN_MODE: release}}

# Migrations run by their own tool, unless the program has it built in.
- {uses: 'github\.com/(?:pressly/goose|golang-migrate/migrate).*', mark: migrates_at_start}
- {source: '.*\.go', match: '\.sql"|go:embed .*(?:\.sql|migrations)|AutoMigrate', mark: migrates_at_start}
- if: &needs_tool and .postgres (not (or .migrates_at_start .release))
  file: '([\w/-]+)/\d\w*\.up\.sql'
  set:
    go_tool: -tags postgres github.com/golang-migrate/migrate/v4/cmd/migrate@v4.18.3
    release: 'migrate -path {{.it}} -database "$DATABASE_URL" up'
- if: *needs_tool
  file: '[\w/-]+/\d\w*\.sql'
  match: '-- \+goose Up'
  set:
    go_tool: -tags no_clickhouse,no_libsql,no_mssql,no_mysql,no_sqlite3,no_vertica,no_ydb github.com/pressly/goose/v3/cmd/goose@v3.24.3
    release: 'goose -dir {{directory .path}} postgres "$DATABASE_URL" up'

# A Procfile names the programs as `go install` does. The last stage has no Go.
- {text: '{{.web}}', match: '^go run \S+$', replace: {web: ''}}
- {if: and .commands (or .web (not .go_tool)), set: {main: ./..., output: bin/}}
- {file: '[\w.-]+\.go', match: '(?ms)\A(.*?)^func main\(', except: '(?s).*build (?:ignore|mage).*', set: {main: .}}
- {file: '(?:cmd/)?[\w-]*(?:server|web|api|app|http)[\w-]*/\w+\.go', match: '(?m)^func main\(', set: {main: './{{directory .path}}'}}
- {file: 'cmd/([\w-]+)/\w+\.go', match: '(?m)^func main\(', except: '.*(?:admin|bench|cli|ctl|gen|migrat|seed|tool|worker).*', set: {main: './{{directory .path}}'}}
- {file: '(?:cmd|src)/(?:[\w-]+/)?\w+\.go', match: '(?m)^func main\(', set: {main: './{{directory .path}}'}}
- {source: '[\w-]+/\w+\.go', match: '(?m)^func main\(', set: {main: './{{directory .path}}'}}
- {if: and .main (not .web), source: '.*\.go', match: 'Command\{\s*(?:Use|Name):\s*"(serve|web)[" ]', set: {web: 'server {{.it}}'}}
- {if: .main, set: {output: bin/server, web: server}}

- {if: not .reads_port, source: '.*\.go', match: '(?:Listen\w*|Run|Start|Addr:|"addr",)[( ]*(?:"tcp", )?"(?:0\.0\.0\.0)?:(\d{2,5})"', except: '6060', as: port}
- {if: not .reads_port, source: '.*\.go', match: '\b(?i:(?:default)?(?:listen|http|server|bind)?(?:addr(?:ess)?|port))\s*:?=\s*"(?:0\.0\.0\.0)?:(\d{2,5})"', as: port}
- {if: not .reads_port, source: '.*\.go', match: 'flag\.String(?:Var)?\([^\n]*":(\d{2,5})"', as: port}
# Beside another listener, one on 127.0.0.1 is for administrators, and must stay private.
- {source: '.*\.go', match: '(?:ListenAndServe\w*|\.Listen|\.Run|\.Start)\([a-z]', mark: may_be_reachable}
- if: not (or .port .reads_port .may_be_reachable)
  source: '.*\.go'
  match: '(?:(?:Listen\w*|Run|Start)\((?:"tcp", )?|Server\{[^}]*Addr:\s*)"(?:localhost|127\.0\.0\.1):(\d{2,5})"'
  except: '6060'
  as: port
  set: {loopback: '{{.path}}'}
- if: not (or .port .reads_port)
  source: '.*\.go'
  match: '"(?:addr|listen|ADDR(?:ESS)?)",\s*"(?:localhost|127\.0\.0\.1):(\d{2,5})"'
  as: port
  set: {loopback: '{{.path}}'}
- {if: .reads_port, source: '.*\.go', match: '(?:Listen\w*\((?:"tcp", )?|Run\(|Start\(|Addr: *)(?:fmt\.Sprintf\()?"(?:localhost|127\.0\.0\.1):(?:%|" *\+)', set: {loopback: '{{.path}}'}}
- {source: '.*\.go', match: 'godotenv\.(?:Load|Read)\(|SetConfigFile\("\.env"', mark: needs_dotenv}
- {if: not (or .reads_port .own_dockerfile), mark: guessed_port}
- {set: {usual_port: '8080'}}
