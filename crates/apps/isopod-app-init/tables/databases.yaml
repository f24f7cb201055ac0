# The service of each database, and the variables by which a program finds it.
- if: .postgres
  add: {databases: postgres}
  passwords: [POSTGRES_PASSWORD]
  # Go's lib/pq insists on TLS unless told otherwise.
  set:
    sql: postgres
    sql_port: '5432'
    sql_password: '${POSTGRES_PASSWORD:?}'
    sql_scheme: postgresql
    sql_query: '{{if eq .language "Go"}}?sslmode=disable{{else if .symfony}}?serverVersion=18{{end}}'
# Old drivers cannot log in to MySQL 8.4.
- if: and (or .mariadb (and .mysql .old_mysql_driver)) (not .sql)
  add: {databases: mariadb}
  passwords: [MARIADB_PASSWORD]
  set: {sql: mariadb, sql_password: '${MARIADB_PASSWORD:?}'}
- if: and .mysql (not .sql)
  add: {databases: mysql}
  passwords: [MYSQL_PASSWORD]
  set: {sql: mysql, sql_password: '${MYSQL_PASSWORD:?}'}
- {if: and .sql (eq .language "Ruby"), uses: '(mysql2|trilogy)', as: sql_scheme}
- {if: .sql, uses: pymysql, set: {sql_scheme: mysql+pymysql}}
- {if: .sql, uses: mysql-connector-python, set: {sql_scheme: mysql+mysqlconnector}}
- {if: .sql, set: {sql_scheme: mysql, sql_port: '3306'}}
# SQLAlchemy takes psycopg2 unless the URL names another driver.
- {uses: '(?:flask-)?sqlalchemy(?:\[.*)?|sqlmodel', if: not .django, mark: sqlalchemy}
- {if: and .postgres .sqlalchemy, uses: (psycopg|asyncpg), replace: {sql_scheme: 'postgresql+{{.it}}'}}
- if: .sql
  set: {sql_url: '{{.sql_scheme}}://app:{{.sql_password}}@{{.sql}}:{{.sql_port}}/app'}
- if: and .sql (not .laravel)
  environment: {DATABASE_URL: '{{.sql_url}}{{.sql_query}}'}
# The source may have other names for the URL, or for its parts.
- if: &has_own_names and .sql (not .laravel) (ne .language "Java")
  reads: '(?:SQLALCHEMY_DATABASE|DATABASE|DB|POSTGRES(?:QL)?|PG|MYSQL|JAWSDB|CLEARDB_DATABASE)_(?:UR[IL]|CONNECTION_STRING)'
  each: true
  environment: {'{{.it}}': '{{.sql_url}}{{.sql_query}}'}
- {if: *has_own_names, reads: '(?:DATABASE|DB|POSTGRES|PG|MYSQL|SQL)_?HOST(?:NAME)?', each: true, environment: {'{{.it}}': '{{.sql}}'}}
- {if: *has_own_names, reads: '(?:DATABASE|DB|POSTGRES|PG|MYSQL|SQL)_?PORT', each: true, environment: {'{{.it}}': '{{.sql_port}}'}}
- {if: *has_own_names, reads: '(?:DATABASE|DB|POSTGRES|PG|MYSQL|SQL)_?(?:USER(?:NAME)?|NAME|DATABASE|DB)', each: true, environment: {'{{.it}}': app}}
- {if: *has_own_names, reads: '(?:DATABASE|DB|POSTGRES|PG|MYSQL|SQL)_?(?:PASS(?:WORD)?|PWD)', each: true, environment: {'{{.it}}': '{{.sql_password}}'}}
- {if: *has_own_names, uses: knex, reads: '(?:DATABASE|DB)_CLIENT', environment: {'{{.it}}': '{{if .postgres}}pg{{else if .old_mysql_driver}}mysql{{else}}mysql2{{end}}'}}
- {if: *has_own_names, reads: '(?:DATABASE|DB)_(?:\w+_)?DIALECT', environment: {'{{.it}}': '{{if .postgres}}postgres{{else}}mysql{{end}}'}}
- if: and .sql .rocket
  source: '.*\.rs'
  match: '#\[database\("(\w+)"'
  environment: {ROCKET_DATABASES: '{{printf "{%s={url=%q}}" .it .sql_url}}'}
- if: and .sql .laravel
  environment:
    DB_CONNECTION: '{{if .postgres}}pgsql{{else}}mysql{{end}}'
    DB_HOST: '{{.sql}}'
    DB_PORT: '{{.sql_port}}'
    DB_DATABASE: app
    DB_USERNAME: app
    DB_PASSWORD: '{{.sql_password}}'
- if: and .sql (eq .language "Java")
  set: {jdbc_url: 'jdbc:{{if .postgres}}postgresql{{else if .mariadb}}mariadb{{else}}mysql{{end}}://{{.sql}}:{{.sql_port}}/app'}
- if: and .jdbc_url .spring
  environment:
    SPRING_DATASOURCE_URL: '{{.jdbc_url}}'
    SPRING_DATASOURCE_USERNAME: app
    SPRING_DATASOURCE_PASSWORD: '{{.sql_password}}'
- if: and .jdbc_url .quarkus
  environment:
    QUARKUS_DATASOURCE_JDBC_URL: '{{.jdbc_url}}'
    QUARKUS_DATASOURCE_USERNAME: app
    QUARKUS_DATASOURCE_PASSWORD: '{{.sql_password}}'
- if: .jdbc_url
  environment: {JDBC_DATABASE_URL: '{{.jdbc_url}}?user=app&password={{.sql_password}}'}
# Rails 8 keeps its cache, queue and cable in databases of their own, which `db:prepare` creates.
- if: .postgres
  file: 'config/database\.yml'
  match: 'db/(cache|queue|cable)_migrate'
  each: true
  environment: {'{{upper .it}}_DATABASE_URL': '{{.sql_url}}_{{.it}}'}

- if: .mongo
  add: {databases: mongo}
  passwords: [MONGO_PASSWORD]
  environment:
    '{{if .spring}}SPRING_DATA_{{end}}MONGODB_URI': &mongo 'mongodb://app:${MONGO_PASSWORD:?}@mongo:27017/app?authSource=admin'
- {if: .mongo, reads: '\w*(?:MONGO|ATLAS)\w*_(?:UR[IL]|STRING)', each: true, environment: {'{{.it}}': *mongo}}
- {if: and .mongo .spring, file: 'pom\.xml', match: 'spring-boot-starter-parent</artifactId>\s*<version>[4-9]\.', environment: {SPRING_MONGODB_URI: *mongo}}
- {if: and .mongo (not .sql), reads: '(?:DATABASE|DB)(?:_UR[IL]|_STRING|_CONNECT\w*)?', each: true, environment: {'{{.it}}': *mongo}}

- if: .redis
  add: {databases: redis}
  passwords: [REDIS_PASSWORD]
  environment:
    '{{if .spring}}SPRING_DATA_{{end}}REDIS_URL': 'redis://:${REDIS_PASSWORD:?}@redis:6379/0'
- {if: .redis, reads: REDIS_HOST, environment: {REDIS_HOST: redis, REDIS_PORT: '6379', REDIS_PASSWORD: '${REDIS_PASSWORD:?}'}}
- if: .redis
  uses: 'celery'
  environment: {CELERY_BROKER_URL: 'redis://:${REDIS_PASSWORD:?}@redis:6379/0'}
- if: .redis
  uses: 'rq'
  environment: {RQ_REDIS_URL: 'redis://:${REDIS_PASSWORD:?}@redis:6379/0'}

# An address that is a program's only choice, and not the default of a variable
- if: .databases
  source: '.*\.(?:[cm]?[jt]s|py|rb|go|rs|php)'
  match: '(?:[(,]|\bur[il]:)\s*["''](?:mongodb|redis|postgres(?:ql)?|mysql)://(?:\S*@)?(?:localhost|127\.0\.0\.1)'
  note: '{{.path}} names a database on localhost: unless a variable of the compose file overrides that, make it read one'
