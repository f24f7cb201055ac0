- {file: 'rust-toolchain(?:\.toml)?', match: '(?m)^(?:channel\s*=\s*")?(1\.\d+(?:\.\d+)?)', as: version}
- {set: {version: '1'}, add: {packages: ca-certificates, ignored: target}}
- {file: 'Cargo\.lock', mark: locked}

- {uses: 'postgres|tokio-postgres|deadpool-postgres|.*/(?:sqlx-)?postgres', mark: postgres}
- {uses: diesel/postgres, add: {packages: libpq5}}
- {uses: 'mysql|mysql_async|.*/(?:sqlx-)?mysql', mark: mysql}
- {uses: diesel/mysql, add: {packages: libmariadb3}}
- {uses: mongodb, mark: mongo}
- {uses: 'redis|fred|deadpool-redis', mark: redis}
- {uses: 'rusqlite|.*/(?:sqlx-)?sqlite', add: {packages: libsqlite3-0}}
- {uses: 'rusqlite|.*/(?:sqlx-)?sqlite', if: not (or .postgres .mysql), mark: unknown_sqlite}
- {file: '\.sqlx/.*|sqlx-data\.json', mark: sqlx_offline}
- if: not (or .sqlx_offline .own_dockerfile)
  uses: sqlx
  file: 'src/.*\.rs'
  match: 'query(?:_as|_scalar)?!'
  note: "the build has no database for sqlx's macros: run `cargo sqlx prepare`, and commit its output"

- {file: 'Cargo\.toml', key: /package/default-run, match: '^([\w-]+)$', as: program}
- {file: 'Cargo\.toml', key: /bin/0/name, match: '^([\w-]+)$', as: program}
- {file: 'src/main\.rs', mark: has_main}
- {if: .has_main, file: 'Cargo\.toml', key: /package/name, match: '^([\w-]+)$', as: program}
- {file: 'src/bin/([\w-]*(?:server|web|api|app|main)[\w-]*)\.rs', as: program}
- {file: '(?:crates/)?[\w-]*(?:server|web|api|backend)[\w-]*/Cargo\.toml', key: /package/name, match: '^([\w-]+)$', as: program}
- {if: .program, set: {web: 'target/release/{{.program}}'}}

- {uses: rocket, mark: rocket}
- {file: &sources '(?:[\w-]+/){0,2}src/.*\.rs', match: '"PORT"', mark: reads_port}
- {if: not .reads_port, file: *sources, match: '(?:"0\.0\.0\.0(?::|",\s*)|(?:\[0(?:, 0)+\]|\[0; [48]\]|new\(0(?:, 0)+\)|UNSPECIFIED)(?:\.into\(\)|\))?,\s*|"\[::\]:|"::",\s*)(\d{2,5})\b', as: port}
- if: not .port
  file: *sources
  match: '(?:bind|from|run)\(+(?:"(?:127\.0\.0\.1|localhost)|\[127, 0, 0, 1\])|Ipv4Addr::(?:new\(127|LOCALHOST)'
  note: '{{.path}} listens on 127.0.0.1, which the proxy cannot reach: listen on 0.0.0.0, at the port in $PORT'
- {if: not (or .port .reads_port .rocket .own_dockerfile), mark: guessed_port}
