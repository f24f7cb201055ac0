- {file: 'rust-toolchain(?:\.toml)?', match: '(?m)^(?:channel\s*=\s*")?(1\.\d+(?:\.\d+)?)', as: version}
# These locked releases no longer compile.
- {file: 'Cargo\.lock', match: 'name = "(?:socket2"\nversion = "0\.3\.(?:\d|1[0-5])|net2"\nversion = "0\.2\.(?:[12]\d|3[0-5]))"', set: {version: '1.63'}}
- {file: 'Cargo\.lock', match: 'name = "(?:time"\nversion = "0\.3\.(?:[12]\d|3[0-4])|traitobject"\nversion = "0\.1\.0)"', set: {version: '1.79'}}
- {file: 'src/(?:main|lib)\.rs', match: '(?m)^#!\[feature\(', mark: unstable}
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
- {uses: sqlx, set: {sqlite_url: 'sqlite:/data/app.db?mode=rwc'}}
- {set: {sqlite_url: /data/app.db}}

# Migrations run by the library's own tool, unless the program has them built in.
- {if: .postgres, set: {backend: postgres}}
- {if: .mysql, set: {backend: mysql}}
- {if: .unknown_sqlite, reads: DATABASE_URL, set: {backend: sqlite}}
- {source: '.*\.rs', match: 'migrate!|embed_migrations!|Migrator::', mark: migrates_at_start}
- {if: .backend, uses: sqlx, file: 'migrations/.*\.sql', set: {tool: sqlx-cli, migrate: sqlx migrate run}}
- {if: .backend, uses: diesel, file: 'migrations/.*/up\.sql', set: {tool: diesel_cli, migrate: diesel migration run}}
- {if: and .migrate (not .migrates_at_start), set: {release: '{{.migrate}}'}, mark: runs_tool}
- {if: not (or .sqlx_offline .own_dockerfile), uses: sqlx, source: '.*\.rs', match: 'query(?:_as|_scalar)?!', mark: checks_queries}
- {if: and .checks_queries .migrate (not .mysql), set: {build_database: '{{.backend}}'}}
- if: and .checks_queries (not .build_database)
  note: "the build has no database for sqlx's macros: run `cargo sqlx prepare`, and commit its output"

- {file: 'Cargo\.toml', key: /package/default-run, match: '^([\w-]+)$', as: program}
- {file: 'Cargo\.toml', key: /bin/0/name, match: '^([\w-]+)$', as: program}
- {file: 'src/main\.rs', mark: has_main}
- {if: .has_main, file: 'Cargo\.toml', key: /package/name, match: '^([\w-]+)$', as: program}
- {file: 'src/bin/([\w-]*(?:server|web|api|app|main)[\w-]*)\.rs', as: program}
- {file: '(?:crates/)?[\w-]*(?:server|web|api|backend)[\w-]*/Cargo\.toml', key: /package/name, match: '^([\w-]+)$', as: program}
- {file: 'src/bin/([\w-]+)\.rs', as: program}
- {if: .program, set: {web: 'target/release/{{.program}}'}}

# A build script may run the front end's tools.
- {if: .js, file: 'build\.rs', match: '"(?:bunx?|np[mx]|pnpm|yarn)\b', mark: builds_with_node}
- {uses: rocket, mark: rocket}
- {source: '.*\.rs', match: 'dotenv\(\)\s*(?:\.(?:expect|unwrap)\(|\?)', mark: needs_dotenv}
- {if: not .reads_port, source: '.*\.rs', match: '(?:"0\.0\.0\.0(?::|",\s*)|(?:\[0(?:, 0)+\]|\[0; [48]\]|new\(0(?:, 0)+\)|UNSPECIFIED)(?:\.into\(\)|\))?,\s*|"\[::\]:|"::",\s*)(\d{2,5})\b', as: port}
# Beside another listener, one on 127.0.0.1 is for administrators, and must stay private.
- {source: '.*\.rs', match: '0\.0\.0\.0|0, 0, 0, 0\b|UNSPECIFIED|\[::\]|(?s:::bind\(.*::bind\()', mark: may_be_reachable}
- {if: not (or .may_be_reachable .rocket), source: '.*\.(?:rs|toml|ya?ml)|\.env\..*', match: '127(?:\.0\.0\.|, 0, 0, )1|LOCALHOST|"localhost|\[::1\]', set: {loopback: '{{.path}}'}}
- if: and .loopback (not .reads_port)
  source: '.*\.rs'
  match: '(?:"(?:127\.0\.0\.1|localhost|\[::1\])(?::|",\s*)|(?:127, 0, 0, 1[\])]|LOCALHOST)(?:\.into\(\)|\))?,\s*)(\d{2,5})\b'
  except: '3306|5432|6379'
  as: port
- {if: not .reads_port, source: '.*\.rs', match: 'default_value(?:_t)? *= *"?(?:[\d.]+:)?(\d{4,5})\b[^\]]*\]\s*(?:///.*\s*)*(?:pub )?(?:addr|address|bind|listen|port):', as: port}
- {if: not (or .reads_port .rocket .own_dockerfile), mark: guessed_port}
