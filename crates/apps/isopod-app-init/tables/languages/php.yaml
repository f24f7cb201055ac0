# The platform is often only the oldest version that a project supports, so one without security fixes comes last.
- {file: 'composer\.json', key: /config/platform/php, match: '^(8\.[2-9]|9\.\d)', as: version}
- {file: 'composer\.json', key: /require/php, match: '(?:^|[^.\d])8\b', choose: {version: &versions ['8.4', '8.3', '8.5', '8.2', '8.1', '7.4']}}
- {file: 'composer\.json', key: /config/platform/php, match: '^(\d+\.\d+)', as: version}
- {file: 'composer\.json', key: /require/php, choose: {version: *versions}}
# PHP 8 has dropped these functions.
- {source: '.*\.php', match: '(?m)^\s*if *\(!?get_magic_quotes_gpc\(|= *(?:each|create_function)\(|^function __autoload', set: {version: '7.4'}}
- {set: {version: '8.4', stop_signal: SIGTERM}}
# Composer has work if the program needs packages or an autoloader, and the repository has not committed them.
- {uses: '[^/]+/.*', mark: composer}
- {file: 'composer\.json', key: /autoload, mark: composer}
- {file: '(?:[\w-]+/)?vendor/autoload\.php', mark: has_vendor}
- {file: '\.gitignore', match: '(?m)^/?(?:[\w-]+/)?vendor(?:/\**)?\s*$', replace: {has_vendor: ''}}
- {if: .has_vendor, file: artisan, replace: {has_vendor: ''}}
- {if: .has_vendor, replace: {composer: ''}}
- {if: .composer, add: {ignored: vendor}}

# Heroku's buildpack starts the web server with these, and their last word is the document root.
- {text: '{{.web}}', match: 'heroku-php-\w+.*\s([\w./-]*[\w.])/?\s*$', as: document_root}
- {text: '{{.web}}', match: '\s-[CcFi] ', note: "the Procfile's configuration of the web server is not used: compare it with the Dockerfile's"}
- {text: '{{.web}}', match: 'heroku-php-', replace: {web: ''}}
- {file: '(public|web|webroot|public_html|www|htdocs|html)/index\.php', as: document_root}
- {file: 'index\.php', set: {document_root: .}}
- {file: '(src|app)/index\.php', as: document_root}
# A program may be one script of any name.
- {file: 'index\.html', mark: has_page}
- {if: not (or .document_root .has_page), file: '[\w-]+\.php', match: '(?i)<html', set: {document_root: ., index: '{{.path}}'}}
- {if: and .has_page (not .js_build), file: '(?:\w+/index|[\w-]+)\.php', set: {document_root: .}}
# A bundler's page may have its back end beside it.
- {if: and .has_page .js_build (not .document_root), file: 'vite\.config\.\w+', mark: has_bundler}
- {if: .has_bundler, file: '(?:api|backend|server)/index\.php', set: {document_root: ., built_page: dist}}
- {if: .document_root, set: {web: apache2-foreground}}
- {uses: 'laravel/.*|symfony/framework-bundle|slim/slim|cakephp/cakephp|yiisoft/yii2|codeigniter4/.*', mark: front_controller}

- {uses: laravel/framework, file: artisan, mark: laravel}
- {if: .laravel, file: '\.env\.example', match: '(?m)^DB_CONNECTION=(\w+)', as: driver}
- {if: .laravel, file: '\.env\.example', match: '(?m)^\w+=redis\s*$', mark: redis}
- {uses: symfony/framework-bundle, mark: symfony, add: {ignored: 'var/* !.env'}}
- {if: .symfony, file: '\.env', match: '(?m)^DATABASE_URL="?([a-z]+)', as: driver}
- {uses: 'ext-(?:pdo_)?pgsql', mark: postgres}
- {uses: 'ext-(?:pdo_mysql|mysqli)', if: not .driver, mark: mysql}
- {uses: 'predis/predis|ext-redis|laravel/horizon', mark: redis}
- {if: eq .driver "pgsql" "postgres" "postgresql", mark: postgres}
- {if: eq .driver "mysql" "mariadb", mark: mysql}

- if: .laravel
  # Laravel takes a key of 32 characters as it is.
  passwords: [LARAVEL_KEY]
  environment: {APP_KEY: '${LARAVEL_KEY:?}', APP_ENV: production, LOG_CHANNEL: stderr}
  volumes: {storage: /app/storage/app}
  add: {url_variables: APP_URL, extensions: bcmath intl pcntl zip, ignored: bootstrap/cache/*.php public/build public/hot public/storage storage/framework/*/* storage/app/*/*}
- {if: and .laravel (not .migrates_at_start), set: {release: php artisan migrate --force}}
- {if: and .laravel (not .postgres) (not .mysql), mark: sqlite, volumes: {data: /data}}
- {if: and .laravel .sqlite (not .own_dockerfile), environment: {DB_CONNECTION: sqlite, DB_DATABASE: /data/database.sqlite}}
- if: .laravel
  file: '\.env\.example'
  match: '(?m)^(SESSION_DRIVER|CACHE_STORE|CACHE_DRIVER|QUEUE_CONNECTION)=redis\s*$'
  each: true
  environment: {'{{.it}}': redis}
- {uses: laravel/horizon, processes: {worker: php artisan horizon}}
- {if: .laravel, file: 'app/Jobs/.*', processes: {worker: 'php artisan queue:work'}}
- {if: .laravel, file: 'routes/console\.php|app/Console/Kernel\.php', match: '(?m)^\s*(?:Schedule::|\$schedule->)', processes: {scheduler: 'php artisan schedule:work'}}

- if: .symfony
  passwords: [SYMFONY_SECRET]
  environment: {APP_SECRET: '${SYMFONY_SECRET:?}'}
  add: {extensions: intl}
- {if: and .symfony (eq .driver "sqlite"), mark: unknown_sqlite}
- {if: .symfony, uses: symfonycasts/sass-bundle, add: {console: 'sass:build'}}
- {if: .symfony, uses: symfony/asset-mapper, add: {console: 'asset-map:compile'}}
- if: and (or .postgres .mysql) (not .migrates_at_start)
  uses: doctrine/doctrine-migrations-bundle
  set: {release: 'php bin/console doctrine:migrations:migrate --no-interaction --allow-no-migration'}

# The official image has the exceptions already.
- uses: 'ext-(\w+)'
  each: true
  except: 'ctype|curl|date|dom|fileinfo|filter|hash|iconv|json|libxml|mbstring|mysqlnd|openssl|pcre|pdo|pdo_sqlite|phar|posix|random|readline|reflection|session|simplexml|sodium|spl|sqlite3|tokenizer|xml|xmlreader|xmlwriter|zlib'
  add: {extensions: '{{.it}}'}
- {add: {extensions: opcache}}
- {if: .postgres, add: {extensions: pdo_pgsql}}
- {if: .mysql, add: {extensions: pdo_mysql}}
- {if: .redis, add: {extensions: redis}}
# Without a framework, a program seldom declares its extensions.
- {if: not .front_controller, source: '.*\.php', match: mysqli, add: {extensions: mysqli}}
- {if: not .front_controller, source: '.*\.php', match: '["'']mysql:', add: {extensions: pdo_mysql}}
- {if: not .front_controller, source: '.*\.php', match: 'imagecreate|gd_info', add: {extensions: gd}}
- {if: not .front_controller, source: '.*\.php', match: ZipArchive, add: {extensions: zip}}
- {if: not .front_controller, source: '.*\.php', match: 'IntlDateFormatter|NumberFormatter|Transliterator|idn_to_', add: {extensions: intl}}
- {if: not (or .laravel .symfony), source: '.*\.php', match: '["'']sqlite:|new \\?SQLite3\(', mark: unknown_sqlite}
- {if: not (or .laravel .symfony .unknown_sqlite), reads: '(?:DATABASE|DB|MYSQL|PG|POSTGRES)_?HOST', mark: reads_database}
- {if: .reads_database, source: '.*\.php', match: 'mysqli|["'']mysql:', mark: mysql, add: {extensions: pdo_mysql}}
- {if: and .reads_database (not .mysql), source: '.*\.php', match: 'pg_connect|["'']pgsql:', mark: postgres, add: {extensions: pdo_pgsql pgsql}}
- if: not (or .mysql .postgres .unknown_sqlite .front_controller)
  source: '.*\.php'
  match: 'mysqli_connect\(|new mysqli\(|["'']mysql:'
  note: '{{.path}} needs MySQL: run `isopod init --add mysql`, and make it read the address from DATABASE_URL'
- {source: '.*\.php', match: 'Dotenv::create\w*\([^;]*(?:;\s*\$\w+)?->load\(', mark: needs_dotenv}
# With the settings for production, visitors would get this code as text.
- {if: not .front_controller, source: '.*\.php', match: '(?m)^<\?\s', mark: short_tags}
