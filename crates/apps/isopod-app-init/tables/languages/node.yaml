- {uses: 'pg|postgres|pg-promise|pg-boss|slonik|@prisma/adapter-pg|@payloadcms/db-postgres', mark: postgres}
- {uses: 'mysql2?|mariadb', mark: mysql}
- {uses: mysql, mark: old_mysql_driver}
- {uses: 'mongodb|mongoose|monk|mongojs', mark: mongo}
# MongoDB 5.1 has dropped the protocol of these drivers.
- {file: 'package\.json', match: '"(?:mongoose": *"[~^]?[1-4]|mongodb": *"[~^]?[12])\.', set: {mongo_version: '4.4'}}
- {uses: 'redis|ioredis|bull|bullmq', mark: redis}
- {uses: 'sqlite3|better-sqlite3', if: not (or .postgres .mysql), mark: unknown_sqlite}
- {if: not (or .postgres .mysql), source: '.*\.[cm]?[jt]s', match: '["'']node:sqlite', mark: unknown_sqlite}

- {file: '(?:src/)?prisma/(?:schema/)?[\w-]+\.prisma', match: 'datasource[^}]*provider\s*=\s*"(\w+)"', as: prisma}
- {if: .prisma, add: {packages: openssl}}
- {if: eq .prisma "postgresql", mark: postgres}
- {if: eq .prisma "mysql", mark: mysql}
- {if: eq .prisma "sqlite", mark: sqlite, volumes: {data: /data}, environment: {DATABASE_URL: 'file:/data/app.db'}}
- {if: .prisma, file: '(?:src/)?prisma/migrations/.*', set: {migrate: prisma migrate deploy}}
- {uses: '(?:dev:)?drizzle-kit', file: '.*/meta/_journal\.json', set: {migrate: drizzle-kit migrate}}
- {uses: knex, file: 'knexfile\.[cm]?js', set: {migrate: 'knex migrate:latest'}}
- {uses: '(?:dev:)?sequelize-cli', file: '.*migrations/.*', set: {migrate: 'sequelize-cli db:migrate'}}
- if: .postgres
  file: 'drizzle\.config\.\w+'
  match: 'process\.env\.POSTGRES_URL'
  environment: {POSTGRES_URL: 'postgresql://app:${POSTGRES_PASSWORD:?}@postgres:5432/app'}

- {file: 'package\.json', key: /scripts/start, as: start}
- {file: 'package\.json', key: /scripts/prestart, replace: {start: '{{.js}} run start'}}
- {text: '{{.start}}', match: 'npm_|\n', replace: {start: '{{.js}} run start'}}
- {text: '{{.start}}', match: '^nodemon((?: [\w./-]+\.[cm]?js| \w+)?)$', replace: {start: 'node{{or .it " ."}}'}}
- {text: '{{.start}}', match: 'migrat', mark: migrates_at_start}
# A server for development gives way to the build that it previews.
- if: .js_build
  text: '{{.start}}'
  match: '\b(?:(?:react-scripts|craco|react-app-rewired|docusaurus) start|(?:ng|vue-cli-service) serve|(?:astro|gatsby|next|nuxt|vitepress) dev|webpack[ -](?:serve|dev-server)|vite|parcel|eleventy|run dev)\b'
  replace: {start: ''}
- {uses: 'express|fastify|koa|hono|@hapi/hapi|hapi|restify|socket\.io', mark: has_server}
# A page's own libraries make no program of it.
- {uses: '[^:]+', except: '@?(?:animate\.css|bootstrap|bulma|font-?awesome|fortawesome|jquery|normalize\.css|popper|sass|tailwindcss).*', mark: has_dependencies}
- {file: '(?:dist/|build/|public/)?index\.html', mark: has_page}
- if: and .has_page (not .has_server)
  text: '{{.start}}'
  match: &file_servers '^(?:npx )?(?:gulp|grunt|browser-sync|(?:http|live|lite)-server|python3? -m (?:SimpleHTTPServer|http\.server))\b'
  replace: {start: ''}
- {if: and .has_page (not .has_server), text: '{{.web}}', match: *file_servers, replace: {web: ''}}

- if: .js_build
  uses: 'dev:(?:browser-sync|live-server|lite-server)'
  file: '(dist|build)/index\.html'
  set: {built_site: '{{.it}}'}
  replace: {start: ''}

# Frameworks that build a server
- {uses: '(?:dev:)?next', mark: next, add: {ignored: .next}}
- {if: and .next (not .web), file: 'next\.config\.\w+', match: '(?m)^\s*output\s*:\s*.export.', set: {site: out}}
- {if: and .next (not .web), file: 'next\.config\.\w+', match: '(?m)^\s*output\s*:\s*.standalone.', mark: standalone}
# Migrations and workers need the packages that a standalone build leaves out.
- {if: or .migrate .commands .js_workspaces, replace: {standalone: ''}}
- {if: .standalone, set: {web: HOSTNAME=0.0.0.0 node server.js}}
- {if: and .next (not .site), set: {web: '{{or .start "next start"}}'}}
- {uses: '(?:dev:)?next-auth', passwords: [AUTH_SECRET], environment: {AUTH_SECRET: '${AUTH_SECRET:?}', NEXTAUTH_SECRET: '${AUTH_SECRET:?}'}, add: {url_variables: NEXTAUTH_URL}}
- {file: 'package\.json', match: '"nuxt": *"[~^]?[12]\.', set: {web: nuxt start}}
- {uses: '(?:dev:)?nuxt', set: {web: node .output/server/index.mjs}, add: {ignored: .nuxt .output}}
# With the variable of Google's builder, this adapter installs the one for Node.
- {file: 'package\.json', match: '"@sveltejs/adapter-auto": *"[~^]?[3-9]\.', mark: auto_adapter}
- {uses: '(?:dev:)?@sveltejs/adapter-(?:node|static)', replace: {auto_adapter: ''}}
- {if: .auto_adapter, file: '(?:svelte|vite)\.config\.\w+', match: 'adapter-auto', set: {web: node build}, add: {url_variables: ORIGIN}, replace: {js_build: 'GCP_BUILDPACKS=1 {{.js_build}}'}}
# Earlier releases lack that, so the one for Node takes their name.
- if: eq .js "npm"
  file: 'package\.json'
  match: '"@sveltejs/adapter-auto": *"[~^]?[12]\.'
  mark: old_auto_adapter
- if: .old_auto_adapter
  file: 'svelte\.config\.js'
  match: adapter-auto
  set: {web: node build}
  add: {url_variables: ORIGIN}
  replace: {js_install: '({{.js_install}}) && npm install --no-save --legacy-peer-deps @sveltejs/adapter-auto@npm:@sveltejs/adapter-node@1'}
- {uses: '(?:dev:)?@sveltejs/adapter-node', set: {web: node build}, add: {url_variables: ORIGIN}}
- {uses: '(?:dev:)?@astrojs/node', set: {web: node dist/server/entry.mjs}}
- {uses: '@nestjs/core', file: 'package\.json', key: '/scripts/start:prod', as: web}
- {if: not .site, set: {web: '{{.start}}'}}

- {if: .has_server, file: 'package\.json', key: /main, match: '^([\w./-]+\.[cm]?js)$', as: entry}
- {if: and .entry .js_build, set: {web: 'node {{.entry}}'}}
- {if: .has_server, file: '(?:src/|server/|backend/)?(?:server|index|app|main)\.[cm]?js|bin/www', match: '\.listen\(|serve\(', set: {web: 'node {{.path}}'}}
- {if: .has_server, file: '(?:src/|server/|backend/)?(?:server|index|app|main)\.m?ts', uses: '(?:dev:)?tsx', match: '\.listen\(|serve\(', set: {web: 'tsx {{.path}}'}}
- {file: 'server\.js', set: {web: node server.js}}

# Tools that build a static site
- {if: and .js_build (not .web), mark: builds_site}
- {if: .builds_site, uses: '(?:dev:)?@sveltejs/adapter-static', set: {site: build}}
- if: and .builds_site (not .site) (not .own_dockerfile)
  uses: '(?:dev:)?(@sveltejs/kit|@astrojs/(?:vercel|netlify|cloudflare))'
  refuse: '{{.it}} builds for another host here: install the adapter for Node'
- {if: .builds_site, uses: '(?:dev:)?astro', set: {site: dist}}
- {if: .builds_site, uses: '(?:dev:)?gatsby', set: {site: public}}
- {if: .builds_site, uses: '(?:dev:)?@docusaurus/core', set: {site: build}}
- {if: .builds_site, uses: '(?:dev:)?@11ty/eleventy', set: {site: _site}}
- {if: .builds_site, file: '((?:[\w-]+/)?\.vitepress)/config\.\w+', set: {site: '{{.it}}/dist'}}
- {if: .builds_site, set: {site: '{{.built_site}}'}}
- {if: and .builds_site (not .site), mark: single_page}
# Without a plugin, webpack writes only scripts, for a page that is committed.
- {uses: '(?:dev:)?(?:(?:html|copy)-webpack-plugin|vite|react-scripts|@vue/cli-service|parcel.*)', mark: writes_page}
- {if: and .builds_site (not (or .writes_page .has_server)), uses: '(?:dev:)?webpack', file: 'index\.html', set: {site: .}}
- {if: and .builds_site (not .writes_page), uses: '(?:dev:)?webpack', file: '(build|dist|docs|public)/index\.html', as: site}
- {if: .builds_site, file: 'package\.json', key: /scripts/build, match: '--(?:dest|out-?[dD]ir|dist-dir)[ =](\w[\w./-]*)', as: site}
- {if: .builds_site, file: 'webpack[\w.]*\.[cm]?js', match: 'output:[^}]*\bpath:[^\n]*__dirname[, +]+.\.?/?(\w[\w/-]*)', as: site}
- {if: .builds_site, uses: '(?:dev:)?react-scripts', mark: has_homepage, set: {site: build}}
- {if: .builds_site, file: 'angular\.json', match: '"@angular[\w/-]*:application"', set: {site: dist/*/browser}}
- {if: .builds_site, file: 'angular\.json', match: '"outputPath": *"([\w./-]+)"', as: site}
# A site for GitHub Pages expects to be below its repository's name.
- {if: .builds_site, file: 'vite\.config\.\w+', match: '\bbase:\s*./[\w.-]+', mark: has_base}
- {if: .has_base, file: 'package\.json', key: /scripts/build, match: 'vite build$', replace: {js_build: '{{.js_build}}{{if eq .js "npm"}} --{{end}} --base=/'}}
- {if: .builds_site, file: 'vite\.config\.\w+', match: 'outDir:\s*.(\w[\w./-]*).', as: site}
- {if: .builds_site, uses: '(?:dev:)?(?:vite|@vue/cli-service|parcel(?:-bundler)?|webpack|@rsbuild/core)', set: {site: dist}}
# Any other tool shows its output by what is committed or ignored, or builds in place.
- {if: and .builds_site (not .site) (not .has_server), mark: has_other_tool, replace: {single_page: ''}}
- {if: .has_other_tool, file: '(dist|build|public)/index\.html', as: site}
- {if: and .has_other_tool (not .has_dependencies), file: 'index\.html', set: {site: .}}
- {if: .has_other_tool, file: '(?:src|app)/index\.html', mark: has_source_page}
- {if: .has_source_page, file: '\.gitignore', match: '(?m)^/?(dist|build)/?$', as: site}

- {if: and .migrate (not .site) (not .migrates_at_start), set: {release: '{{.migrate}}'}}
- {text: '{{.web}}', match: '(?:--port[ =]|\s-p ?|PORT=)(\d{2,5})\b', as: port}
- if: not .site
  file: &entries '(?:src/|server/|backend/)?(?:server|index|app|main)\.[cm]?[jt]s|bin/www'
  match: '(?:\.listen\(\s*(?:\{\s*port:\s*)?|\b(?i:port)\s*=\s*)(\d{2,5})\b'
  as: port
- {if: not .site, file: *entries, match: '\.listen\([^,()]+,\s*.(?:localhost|127\.0\.0\.1)|\bhost(?:name)?\s*=\s*.(?:localhost|127\.0\.0\.1)', set: {loopback: '{{.path}}'}}
- {uses: 'fastify|@hapi/hapi|hapi', file: *entries, match: '\.listen\(\s*(?:\{\s*port[^,}]*\}|\w+\s*\))|host:\s*.localhost', set: {loopback: '{{.path}}'}}
# Beside another listener, one on 127.0.0.1 is for administrators, and must stay private.
- {if: .loopback, file: *entries, match: '(?s)\.listen\(.*\.listen\(', replace: {loopback: ''}}
- {if: and .has_server (not (or .reads_port .site .next .own_dockerfile)), mark: guessed_port}
- {set: {usual_port: '3000'}}
- {text: '{{.commands}}', match: '--env-file[ =]\.env\b', mark: needs_dotenv}
- {text: '{{.commands}}', match: '\b(?:pnpm|yarn|bun|bunx)\b', mark: js_at_run_time}
# The commands may need a development dependency. `next start` compiles next.config.ts.
- text: '{{.commands}}'
  match: '\b(?:run|npx|pnpm|yarn|nest|ts-node|tsx|nodemon|babel-node|cross-env|dotenv|concurrently|prisma|drizzle-kit|sequelize-cli|typeorm|vite|serve|http-server|gulp|grunt|pm2|pm2-runtime)\b'
  replace: {js_prune: ''}
# These are for run time, wherever the manifest lists them.
- {uses: 'dev:(?:body-parser|cors|dotenv|ejs|errorhandler|express|morgan|pug)', replace: {js_prune: ''}}
- {if: or .js_workspaces .prisma, replace: {js_prune: ''}}
- {file: 'next\.config\.m?ts', replace: {js_prune: ''}}
- if: and (or .next .site) (not .own_dockerfile)
  file: '\.env(?:\.[\w.]+)?'
  match: '(?m)^(NEXT_PUBLIC|VITE|REACT_APP|PUBLIC)_'
  note: 'the build reads {{.it}}_* variables, and stored ones come too late: commit them in .env.production'
  add: {ignored: '!.env.production'}
