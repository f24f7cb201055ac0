# Node's version and package manager, for a server or for the assets of another language.
- {file: '\.nvmrc|\.node-version', match: '^\s*v?(\d+(?:\.\d+)*)', as: node}
- {file: '\.tool-versions|\.?mise\.toml', match: '(?m)^node(?:js)?[ ="]+(\d+(?:\.\d+)*)', as: node}
- {file: 'package\.json', key: /volta/node, match: '^(\d+(?:\.\d+)*)$', as: node}
# A range without an upper end says nothing about later versions, on which these old packages break.
- {file: 'package\.json', key: /engines/node, except: '>=? *v?[\d.x]+', choose: &versions {node: ['24', '22', '26', '20', '18']}}
- {file: 'package\.json', match: '"(?:gulp|bcrypt)": *"[~^]?[1-3]\.', set: {node: '10'}}
- {file: 'package\.json', match: '"(?:node-sass|gulp-sass|sqlite3)": *"[~^]?[1-4]\.', set: {node: '14'}}
# Webpack 4 needs a hash that the OpenSSL of Node 17 has dropped.
- file: 'package\.json'
  match: '"(?:(?:react-scripts|@vue/cli-service|webpack|gatsby)": *"[~^]?[1-4]|(?:nuxt|laravel-mix|@rails/webpacker)": *"[~^]?[125]|(?:next|@angular/cli)": *"[~^]?(?:\d|1[01])|(?:node-sass|better-sqlite3)": *"[~^]?[5-7])\.'
  set: {node: '16'}
- {file: 'package\.json', match: '"(?:node-sass|better-sqlite3)": *"[~^]?[89]\.', set: {node: '20'}}
- {file: 'package\.json', match: '"better-sqlite3": *"[~^]?1[01]\.', set: {node: '22'}}
- {file: 'package\.json', key: /engines/node, choose: *versions}
- {set: {node: '24'}}
# Earlier releases lack `npm ci`.
- {text: '{{.node}}', match: '^\d(?:\.|$)', replace: {node: '10'}}

- {file: 'package\.json', key: /packageManager, match: '^(npm|pnpm|yarn|bun)@', as: js}
- {file: 'package\.json', key: /packageManager, match: '@(\d+(?:\.\d+)*)', as: js_version}
- {file: 'pnpm-lock\.yaml', set: {js: pnpm}}
- {file: 'yarn\.lock', set: {js: yarn}}
- {file: 'bun\.lockb?', set: {js: bun}}
- {file: 'package\.json', set: {js: npm}, add: {js_manifests: package.json, ignored: '**/node_modules'}}

# Before version 7, npm neither installed peer dependencies nor minded their conflicts.
- if: eq .js "npm"
  file: 'package-lock\.json'
  match: '"lockfileVersion": *1\b'
  set: {js_install: npm ci --legacy-peer-deps, js_prune: npm prune --omit=dev --legacy-peer-deps}
# A later lock file does not say whether it was made with that flag, and may lack what a later npm wants.
- if: eq .js "npm"
  file: 'package-lock\.json|npm-shrinkwrap\.json'
  add: {js_manifests: '{{.path}}'}
  set: {js_install: npm ci || npm install --legacy-peer-deps}
- if: eq .js "npm"
  set:
    js_install: npm install || npm install --legacy-peer-deps
    js_prune: npm prune --omit=dev || npm prune --omit=dev --legacy-peer-deps
    js_cache: /root/.npm

- {if: eq .js "pnpm", file: 'pnpm-lock\.yaml', match: '^lockfileVersion: .?5', set: {js_version: '7'}}
- {if: eq .js "pnpm", file: 'pnpm-lock\.yaml', match: '^lockfileVersion: .?6', set: {js_version: '8'}}
- {if: eq .js "pnpm", file: 'pnpm-lock\.yaml', add: {js_manifests: pnpm-lock.yaml}, set: {js_install: pnpm install --frozen-lockfile}}
- if: eq .js "pnpm"
  set:
    js_setup: 'npm install --global pnpm@{{or .js_version "10"}}'
    js_install: pnpm install
    js_cache: /root/.local/share/pnpm
    js_prune: CI=true pnpm prune --prod --ignore-scripts

- {if: eq .js "yarn", file: 'yarn\.lock', add: {js_manifests: yarn.lock}}
- {if: eq .js "yarn", file: 'yarn\.lock', match: '(?m)^__metadata:', mark: yarn_berry}
- {if: eq .js "yarn", text: '{{.js_version}}', match: '^[2-9]', mark: yarn_berry}
# Without node_modules, every command would have to run through Yarn.
- if: .yarn_berry
  mark: js_needs_source
  set:
    js_setup: 'npm install --global --force @yarnpkg/cli-dist@{{or .js_version "4"}}'
    js_install: yarn config set nodeLinker node-modules && yarn install --immutable
    js_cache: /root/.yarn/berry
- if: and (eq .js "yarn") (not .yarn_berry)
  set:
    js_setup: 'npm install --global --force yarn@{{or .js_version "1"}}'
    js_install: yarn install --frozen-lockfile
    js_cache: /usr/local/share/.cache/yarn
    js_prune: yarn install --frozen-lockfile --production --ignore-scripts

- {if: eq .js "bun", file: 'bun\.lockb?', add: {js_manifests: '{{.path}}'}}
- if: eq .js "bun"
  set:
    js_setup: 'npm install --global bun@{{or .js_version "1"}}'
    js_install: bun install --frozen-lockfile
    js_cache: /root/.bun/install/cache

# This one may have a token, and so be left out of the build.
- {if: .js, file: '\.npmrc', add: {js_manifests: '.npmr[c]'}}
- {if: .js, file: '\.yarnrc|bunfig\.toml|pnpm-workspace\.yaml', each: true, add: {js_manifests: '{{.path}}'}}
# An installation that reads more than the manifests cannot come before the source.
- {file: 'package\.json', match: '"(?:workspaces|preinstall|install|postinstall|prepare)" *:|"(?:file|link):', mark: js_needs_source}
- {file: 'pnpm-workspace\.yaml', match: '(?m)^packages:', mark: js_workspaces}
- {file: 'package\.json', key: /workspaces, mark: js_workspaces}
- {if: .js_workspaces, mark: js_needs_source}
- {file: 'patches/.*|\.yarn/.*', mark: js_needs_source}
- {file: 'package\.json', key: /scripts/heroku-postbuild, set: {js_build: '{{.js}} run heroku-postbuild'}}
- {file: 'package\.json', key: /scripts/build, set: {js_build: '{{.js}} run build'}}

# A compiled program often embeds a front end that has its own directory, unless its build is committed.
- if: and (not .js_build) (eq .language "Go" "Rust")
  file: '(?:client|frontend|ui|web|webui)/package\.json'
  key: /scripts/build
  set: {front_end: '{{directory .path}}'}
- {file: '(?:client|frontend|ui|web|webui)/(?:build|dist)/index\.html', replace: {front_end: ''}}
- {if: .front_end, file: '(?:client|frontend|ui|web|webui)/pnpm-lock\.yaml', set: {front_end_install: npx --yes pnpm@10 install}}
- {if: .front_end, file: '(?:client|frontend|ui|web|webui)/yarn\.lock', set: {front_end_install: npx --yes yarn@1 install --frozen-lockfile}}
- {if: .front_end, file: '(?:client|frontend|ui|web|webui)/package-lock\.json', set: {front_end_install: (npm ci || npm install --legacy-peer-deps)}}
- if: .front_end
  mark: js_needs_source
  add: {ignored: '**/node_modules'}
  replace:
    js_setup: ''
    js_cache: /root/.npm
    js_install: 'cd {{.front_end}} && {{or .front_end_install "npm install"}}'
    js_build: 'cd {{.front_end}} && npm run build'
