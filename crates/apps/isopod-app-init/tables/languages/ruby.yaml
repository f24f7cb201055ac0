# Bundler insists on the exact version that the Gemfile names.
- {file: Gemfile, match: '(?m)^ruby\s+.(\d+\.\d+\.\d+)', as: version}
- {file: '\.ruby-version', match: '(\d+\.\d+(?:\.\d+)?)', as: version, add: {manifests: .ruby-version}}
- {file: '\.tool-versions', match: '(?m)^ruby +(\d+\.\d+(?:\.\d+)?)', as: version, add: {manifests: .tool-versions}}
- {file: 'Gemfile\.lock', match: 'RUBY VERSION\s+ruby (\d+\.\d+\.\d+)', as: version}
- {file: Gemfile, match: '(?m)^ruby\s+([^#\n]*\d)', choose: {version: ['3.4', '3.3', '4.0', '3.2', '3.1']}}
# These locked gems need keyword arguments, or libraries, that later releases of Ruby have dropped.
- {file: 'Gemfile\.lock', match: '(?m)^    railties \([34]\.', set: {version: '2.5'}}
- {file: 'Gemfile\.lock', match: '(?m)^    (?:railties \((?:5|6\.0)|sinatra \((?:1|2\.0)|rack \(1|jekyll \(3\.[0-8])\.|BUNDLED WITH\s+1\.', set: {version: '2.7'}}
- {file: 'Gemfile\.lock', match: '(?m)^    (?:railties \((?:6\.1|7\.0)|sinatra \(2|jekyll \((?:3\.9|4\.[0-2]))\.', set: {version: '3.1'}}
- {file: 'Gemfile\.lock', match: '(?m)^    (?:railties \(7\.1|sinatra \(3|rack \(2|jekyll \((?:3\.10|4\.3))\.', set: {version: '3.3'}}
# From Ruby 3.1 on, Bundler itself changes to the locked version.
- {text: '{{.version}}', match: '^(?:2\.|3\.0)', mark: has_old_bundler}
- {if: .has_old_bundler, file: 'Gemfile\.lock', match: 'BUNDLED WITH\s+([\d.]+)', as: bundler}
- {set: {version: '3.4'}, add: {manifests: Gemfile, ignored: .bundle vendor/bundle log/* tmp/*}}
- {file: 'Gemfile\.lock', mark: locked, add: {manifests: Gemfile.lock}}
- {file: 'Gemfile\.lock', match: 'PLATFORMS\s[^A-Z]*(?:ruby|linux)', mark: locked_for_linux}
- {file: Gemfile, match: '(?m)^\s*(?:gemspec|eval_gemfile)|path:|:path', mark: needs_source}

- {uses: pg, mark: postgres, add: {packages: libpq5}}
- {uses: 'mysql2|trilogy', mark: mysql}
- {uses: mysql2, add: {packages: libmariadb3}}
- {uses: 'mongoid|mongo', mark: mongo}
- {uses: 'redis|sidekiq|resque|kredis', mark: redis}
- {uses: sqlite3, add: {packages: libsqlite3-0}}
- {uses: 'image_processing|ruby-vips', add: {packages: libvips42}}
- {uses: mini_magick, add: {packages: imagemagick}}
- {uses: sidekiq, processes: {worker: bundle exec sidekiq}}
- {uses: good_job, processes: {worker: bundle exec good_job start}}
- {uses: solid_queue, file: 'config/queue\.yml', processes: {worker: 'bundle exec rake solid_queue:start'}}

- {uses: 'jekyll.*|github-pages', file: '_config\.ya?ml', if: not .web, set: {site: _site}, add: {ignored: _site}}
- {file: Gemfile, mark: has_gemfile}
- {if: not (or .has_gemfile .web), file: '_config\.ya?ml', set: {site: _site}, add: {ignored: _site}, files: {Gemfile: gemfile}}
# A file's name need not be its gem's, and anybody may own that. So only these are installed unasked.
- if: not (or .has_gemfile .site)
  source: '.*\.r[bu]'
  match: '(?m)^require .(bcrypt|haml|redcarpet|roda|sequel|sinatra|slim|sqlite3)\b'
  each: true
  mark: has_puma
  add: {required_gems: '{{.it}} puma rackup'}
  files: {Gemfile: gemfile}
  note: 'nothing lists the gems, so the new Gemfile has the well-known ones that the source requires'
- {text: '{{join .required_gems " "}}', match: sqlite3, mark: sqlite, add: {packages: libsqlite3-0}}

- {file: 'config/application\.rb', match: 'Rails::Application', mark: rails}
- if: .rails
  passwords: [SECRET_KEY_BASE]
  environment: {SECRET_KEY_BASE: '${SECRET_KEY_BASE:?}'}
  set: {web: bundle exec rails server --binding 0.0.0.0}
  add: {ignored: config/master.key config/credentials/*.key public/assets storage/*}
- {if: .rails, file: 'config/credentials(?:/production)?\.yml\.enc', note: 'if production reads {{.path}}, store its key: `isopod env set --no-release RAILS_MASTER_KEY <config/master.key`'}
- {if: .rails, file: 'app/assets/.*', uses: 'propshaft|(?:sprockets|sassc?|dartsass|importmap)-rails', mark: assets}
- {if: .rails, uses: 'webpacker|shakapacker|vite_rails', mark: assets}
- {if: .rails, file: 'Gemfile\.lock', match: '(?m)^    execjs ', mark: needs_node}
- {if: .rails, file: 'Gemfile\.lock', match: '(?m)^    railties \([3-5]\.', set: {migrate: 'db:migrate'}}
- {if: and .rails (not .migrates_at_start), file: 'config/database\.yml', set: {release: 'bundle exec rails {{or .migrate "db:prepare"}}'}}
- {if: .rails, file: 'config/storage\.yml', volumes: {storage: /app/storage}}
- {if: not (or .postgres .mysql), uses: sqlite3, mark: sqlite}
- {if: and .sqlite .rails, volumes: {storage: /app/storage}}
# Before Rails 8 the file names a path outside the volume, or none.
- {if: and .sqlite .rails, file: 'config/database\.yml', match: '(?m)^\s*database: storage/production', mark: sqlite_in_storage}
- if: and .sqlite .rails (not .sqlite_in_storage) (not .own_dockerfile)
  environment: {DATABASE_URL: 'sqlite3:/app/storage/production.sqlite3'}
- {if: and .sqlite (not .rails), mark: unknown_sqlite}
- {if: not (or .rails .migrates_at_start), uses: sinatra-activerecord, file: 'db/migrate/.*', set: {release: 'bundle exec rake db:migrate'}}
- if: .rails
  file: 'config/environments/production\.rb'
  match: '(?m)^\s*config\.hosts\b'
  note: 'check that `config.hosts` in {{.path}} admits {{or .domain "the domain"}}'

- {uses: puma, mark: has_puma}
# Ruby 3 has no web server of its own, and Rack 3 no `rackup`.
- {uses: 'thin|unicorn|webrick|falcon|passenger', mark: has_other_server}
- {text: '{{.web}}', match: '^$|\b(?:rackup|ruby) ', mark: needs_server}
- {if: and .needs_server (not (or .has_puma .has_other_server .has_old_bundler .site)), uses: 'sinatra|rack|roda', mark: has_puma, add: {gems: puma}}
- {uses: rackup, mark: has_rackup}
- {if: .required_gems, mark: has_rackup}
- {file: 'Gemfile\.lock', match: '(?m)^    rack \([12]\.', mark: has_rackup}
- {if: .has_puma, file: 'config\.ru', set: {web: 'bundle exec puma --port $PORT'}}
- {file: 'config\.ru', set: {web: 'bundle exec rackup --host 0.0.0.0 --port $PORT'}}
- {file: '\w+\.rb', match: 'require .sinatra.\s', set: {web: 'bundle exec ruby {{.path}} -o 0.0.0.0 -p $PORT'}}
- {if: not (or .has_rackup .has_old_bundler .rails), text: '{{.web}}', match: 'rackup|ruby \S+\.rb', add: {gems: rackup}}
- {set: {usual_port: '3000'}}
