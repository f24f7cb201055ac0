# Since Go 1.21 the line names a toolchain. Before, it named only the language's version.
- {file: 'go\.mod', match: '(?m)^toolchain go(1\.\d+)', as: version}
- {file: 'go\.mod', match: '(?m)^go (1\.(?:2[1-9]|[3-9]\d))', as: version}
- {set: {version: '1.26'}, add: {packages: ca-certificates tzdata, ignored: bin}}
- {file: 'vendor/modules\.txt|go\.work', mark: needs_source}
- {file: 'go\.mod', match: '=>\s*\.', mark: needs_source}

- {uses: 'github\.com/(?:lib/pq|jackc/pgx.*)|gorm\.io/driver/postgres', mark: postgres}
- {uses: 'github\.com/go-sql-driver/mysql|gorm\.io/driver/mysql', mark: mysql}
- {uses: 'go\.mongodb\.org/mongo-driver.*', mark: mongo}
- {uses: 'github\.com/(?:redis/go-redis|go-redis/redis|gomodule/redigo|hibiken/asynq).*', mark: redis}
- {uses: '(?:indirect:)?github\.com/(?:mattn/go-sqlite3|confluentinc/confluent-kafka-go.*)', mark: cgo}
- {uses: '(?:indirect:)?(?:github\.com/mattn/go-sqlite3|modernc\.org/sqlite)', if: not (or .postgres .mysql), mark: unknown_sqlite}
- {uses: 'github\.com/gin-gonic/gin', environment: {GIN_MODE: release}}

# A Procfile names the programs as `go install` does.
- {if: .commands, set: {main: ./..., output: bin/}}
- {file: '[\w.-]+\.go', match: '(?m)^func main\(', set: {main: .}}
- {file: '(?:cmd/)?[\w-]*(?:server|web|api|app|http)[\w-]*/\w+\.go', match: '(?m)^func main\(', set: {main: './{{directory .path}}'}}
- {file: '(?:cmd|src)/(?:[\w-]+/)?\w+\.go', match: '(?m)^func main\(', set: {main: './{{directory .path}}'}}
- {if: .main, set: {output: bin/server, web: server}}

- {file: &sources '(?:[\w-]+/){0,2}\w+\.go', match: '"PORT"', mark: reads_port}
- {if: not .reads_port, file: *sources, match: '(?:Listen\w*|Run|Start|Addr:|"addr",)[( ]*"(?:0\.0\.0\.0)?:(\d{2,5})"', as: port}
- {if: not .reads_port, file: *sources, match: '\b(?i:(?:default)?(?:listen|http|server|bind)?(?:addr(?:ess)?|port))\s*:?=\s*"(?:0\.0\.0\.0)?:(\d{2,5})"', as: port}
- {if: not (or .port .reads_port .own_dockerfile), mark: guessed_port}
- {if: not .own_dockerfile, set: {port: '8080'}}
