- {file: '\.python-version|runtime\.txt', match: '(?m)^(?:python-)?(3\.\d+)', as: version}
- {file: '\.tool-versions|\.?mise\.toml', match: '(?m)^python[ ="]+(3\.\d+)', as: version}
- {file: Pipfile, key: /requires/python_version, match: '^(3\.\d+)', as: version}
# A lock file has only the wheels of its time, so those choose among the versions that the project allows.
- {file: &locks '(?:poetry|uv)\.lock', match: '-cp3(?:9|1[01])-cp', mark: has_old_wheels}
- {file: *locks, match: '-cp31[3-9]-cp', replace: {has_old_wheels: ''}}
- {if: .has_old_wheels, file: 'pyproject\.toml', key: /project/requires-python, choose: &old_versions {version: ['3.11', '3.10', '3.12', '3.9']}}
- {if: .has_old_wheels, file: 'pyproject\.toml', key: /tool/poetry/dependencies/python, choose: *old_versions}
- {file: 'pyproject\.toml', key: /project/requires-python, choose: &versions {version: ['3.13', '3.12', '3.14', '3.11', '3.10', '3.9']}}
- {file: 'pyproject\.toml', key: /tool/poetry/dependencies/python, choose: *versions}
# These releases import modules that later ones of Python or setuptools have dropped.
- {file: &pins 'requirements(?:/\w+)?\.txt', match: '(?im)^(?:django[=~]=1\.|markupsafe==(?:0\.|1\.0))', set: {version: '3.6'}}
- {file: *pins, match: '(?im)^(?:psycopg2(?:-binary)?==2\.[4-7]\b|pillow==[2-6]\.|sqlalchemy==(?:0|1\.[0-2])\.|werkzeug==0\.(?:1?[0-4]|15\.[0-4])\b|greenlet==0\.)', set: {version: '3.7'}}
- {file: *pins, match: '(?im)^(?:django[=~]=[23]\.|flask[=~]=[01]\.|gunicorn==1\d\.|jinja2==2\.)', set: {version: '3.9'}}
- {file: 'requirements\.txt', match: '(?im)^django[=~]=4\.[01]\b', set: {version: '3.11'}}
# These need a newer Python than the next rules would choose.
- {file: 'requirements\.txt', match: '(?im)^django[=~]=[5-9]\.', mark: needs_3_10}
- {file: 'requirements\.txt', match: '(?im)^django[=~]=[6-9]\.', mark: needs_3_12}
# Compiled packages that were pinned before a release of Python have no wheel for it, and seldom build there.
- if: not .needs_3_10
  file: *pins
  match: '(?im)^(?:psycopg2(?:-binary)?==2\.(?:8|9\.[0-4]\b)|greenlet==[01]\.|numpy==1\.(?:1\d|2[0-2])\.|pandas==(?:0|1\.[0-4])\.|pillow==[5-8]\.|lxml==4\.[0-8]\.)'
  set: {version: '3.9'}
- if: not .needs_3_12
  file: *pins
  match: '(?im)^(?:flask==2\.[0-2]\.|gunicorn==20\.|pyyaml==(?:5|6\.0\s)|psycopg2(?:-binary)?==2\.9\.\d\b|greenlet==(?:2|3\.0)\.|numpy==(?:1|2\.0)\.|pandas==(?:1|2\.[01])\.|pillow==(?:9|10\.[0-3])\.|lxml==(?:4|5\.[01])\.|pydantic==2\.[0-7]\.|aiohttp==3\.\d\.|cffi==1\.1[0-6]\.|asyncpg==0\.2|pydantic==1\.|sqlalchemy==(?:1\.|2\.0\.[12]?\d\b)|msgspec==0\.1[0-8]\.|uvloop==0\.1|gevent==2[0-3]\.|matplotlib==3\.[5-8]\.|scikit.learn==1\.[1-4]\.|django[=~]=4\.)'
  set: {version: '3.11'}
- {set: {version: '3.13'}, add: {ignored: '**/__pycache__ .venv venv'}}

- {file: 'uv\.lock', set: {manager: uv}}
- {file: 'poetry\.lock', set: {manager: poetry}}
- {file: 'Pipfile\.lock', set: {manager: pipenv, pipenv: sync}}
- {file: 'requirements/prod(?:uction)?\.txt', set: {manager: pip, requirements: '{{.path}}'}}
- {file: 'requirements\.txt', set: {manager: pip, requirements: requirements.txt}}
- {file: Pipfile, set: {manager: pipenv, pipenv: install}}
- {file: 'pyproject\.toml', key: /tool/poetry, set: {manager: poetry}}
- {file: 'pyproject\.toml|setup\.py', set: {manager: pip}, mark: has_package}
# `pip freeze` lists what only its own system has.
- {if: .requirements, file: 'requirements\.txt', match: '(?im)^(?:pkg.resources|py(?:pi)?win32|pywinpty|twisted.iocpsupport|backports.zoneinfo)==[\d.]+\s*$', mark: frozen_elsewhere}
# Old releases of Flask name no upper end for the packages whose later releases break them.
- {file: *pins, match: '(?im)^werkzeug[=~<]', mark: pins_werkzeug}
- {if: not .pins_werkzeug, file: *pins, match: '(?im)^flask==(?:0\.|1\.0|1\.1\.[0-2])', add: {tools: "'werkzeug<2' 'jinja2<3' 'itsdangerous<2' 'markupsafe<2.1'"}}
- {if: not .pins_werkzeug, file: *pins, match: '(?im)^flask==2\.[0-2]\.', add: {tools: "'werkzeug<2.3'"}}
- {file: *pins, match: '(?im)^sqlalchemy[=~<]', mark: pins_sqlalchemy}
- {if: not .pins_sqlalchemy, file: *pins, match: '(?im)^flask.sqlalchemy==2\.', add: {tools: "'sqlalchemy<1.4'"}}
- {if: not .requirements, mark: needs_source}
- {file: 'requirements(?:/.*)?\.txt', match: '(?m)^\s*(?:-[erc]|--(?:editable|requirement|constraint)|\.)', mark: needs_source}
- {file: 'pyproject\.toml', match: 'tool\.uv\.workspace|\bpath\s*=', mark: local_packages}
# A module's name need not be its package's, and anybody may own that. So only these are installed unasked.
- if: not .manager
  uses: 'flask(?:-(?:bcrypt|cors|login|migrate|sqlalchemy|wtf))?|fastapi|bottle|streamlit|sqlalchemy|requests|jinja2|numpy|pandas|psycopg2|pymongo|pymysql|redis'
  each: true
  add: {tools: '{{.it}}'}
  note: 'nothing lists the packages, so the image has the newest of the well-known imports: write a requirements.txt'
- {file: 'src/.*\.py', add: {python_path: /app/src}}

- {uses: 'psycopg2?(?:-binary)?|asyncpg|pg8000|django-heroku', mark: postgres}
- {uses: 'psycopg2?|django-heroku', add: {packages: libpq5}}
- {uses: 'mysqlclient|flask-mysqldb|pymysql|aiomysql|mysql-connector-python', mark: mysql}
- {uses: 'mysqlclient|flask-mysqldb', add: {packages: libmariadb3}}
- {uses: '(?:flask-)?(?:pymongo|mongoengine)|motor|beanie', mark: mongo}
- {uses: 'opencv(?:-contrib)?-python', add: {packages: libgl1 libglib2.0-0}}
- {uses: python-magic, add: {packages: libmagic1}}
- {uses: weasyprint, add: {packages: libpango-1.0-0 libpangoft2-1.0-0 libharfbuzz-subset0}}
- {uses: 'redis|django-redis|rq|django-rq|channels-redis|.*\[redis\]', mark: redis}

# Django
- {file: '((?:[\w-]+/)?)manage\.py', match: DJANGO_SETTINGS_MODULE, mark: django, set: {manage: '{{.path}}'}}
- {if: .django, text: '{{.manage}}', match: '^(.*/)', as: root}
- {if: .root, text: '{{.root}}', match: '^(.*)/', add: {python_path: '/app/{{.it}}'}}
- {if: .django, file: '(?:[\w-]+/)?(\w+/settings/prod(?:uction)?)\.py', set: {settings: '{{module .it}}'}}
- {if: .django, file: '(?:[\w-]+/)?manage\.py', match: 'DJANGO_SETTINGS_MODULE.\s*,\s*.([\w.]+)', as: settings}
- if: and .django (not .settings) (not .own_dockerfile)
  refuse: '{{.manage}} sets no default for DJANGO_SETTINGS_MODULE: add one'
- {if: .django, file: '(?:[\w-]+/)?(\w+)/wsgi\.py', set: {wsgi: '{{.it}}.wsgi'}}
- {if: .django, source: '.*/models\.py', match: 'models\.Model\b', mark: lacks_migrations}
- {file: '.*/migrations/\w+\.py', replace: {lacks_migrations: ''}}
- if: .django
  passwords: [DJANGO_SECRET_KEY]
  environment: {DJANGO_SECRET_KEY: '${DJANGO_SECRET_KEY:?}', DJANGO_ALLOWED_HOSTS: '{{or .domain "localhost"}}'}
  files: {'{{.root}}production_settings.py': django}
  set: {migrate: 'python {{.manage}} migrate --no-input{{if .lacks_migrations}} --run-syncdb{{end}}'}
# The settings name the release that has written them.
- {if: and .django (not .manager), source: '.*settings\.py', match: 'using Django ([2-9])\.', as: django_major}
- {if: eq .django_major "2" "3", replace: {version: '3.9'}}
- {if: and .django (not .manager), add: {tools: "{{if .django_major}}'django=={{.django_major}}.*'{{else}}django{{end}}"}}
- {uses: pillow, mark: has_pillow}
- {if: and .django (not .has_pillow), source: '.*/models\.py', match: 'models\.ImageField', add: {tools: pillow}}
# Settings that read these would fail without them.
- {if: .django, reads: '(?:DJANGO_)?DEBUG', each: true, environment: {'{{.it}}': '0'}}
- {if: .django, source: '(?:.*/)?settings(?:/\w+)?\.py', match: 'env\.(?:dj_)?db|dj_database_url', mark: parses_url}
- {if: .django, reads: ALLOWED_HOSTS, environment: {ALLOWED_HOSTS: '{{or .domain "localhost"}}'}}
- {if: .django, reads: '(?:DJANGO_)?CSRF_TRUSTED_ORIGINS', add: {url_variables: '{{.it}}'}}
- {if: and .django .own_dockerfile, note: "check that Django's settings read DJANGO_SECRET_KEY, DJANGO_ALLOWED_HOSTS and any DATABASE_URL"}
- {if: .django, file: '(?:.*/)?settings(?:/\w+)?\.py', match: '(?m)^[^#\n]*django\.contrib\.staticfiles', mark: static_files}
- {uses: whitenoise, mark: has_whitenoise}
- {if: and .django (not .has_whitenoise), add: {tools: whitenoise}}
# The author may install production's driver by hand. Django 2 cannot use psycopg2 2.9.
- {file: *pins, match: '(?im)^django[=~]=[12]\.', set: {driver_range: <2.9}}
- if: and .django (not (or .postgres .mysql .own_dockerfile))
  source: '(?:.*/)?settings(?:/(?:base|common|prod|production))?\.py'
  match: '(?m)^[^#\n]*django\.db\.backends\.postgresql'
  mark: postgres
  add: {tools: "'psycopg2-binary{{.driver_range}}'"}
- {if: and .django (not .postgres) (not .mysql), mark: sqlite, volumes: {data: /data}}
- if: and .django (not .own_dockerfile)
  file: '(?:.*/)?settings(?:/\w+)?\.py'
  match: '(?m)^MEDIA_ROOT\b'
  mark: media
  volumes: {media: /media}
  note: uploads are kept in the volume `media`, and Django does not serve them without DEBUG
- {if: .django, uses: celery, file: '(?:[\w-]+/)?(\w+)/celery\.py', processes: {worker: 'celery -A {{.it}} worker --concurrency 2'}}
- {if: .django, uses: daphne, file: '(?:[\w-]+/)?(\w+)/asgi\.py', set: {web: 'daphne -b 0.0.0.0 -p $PORT {{.it}}.asgi:application'}}

# Other frameworks
- if: not .django
  file: &modules '(?:\w+/){0,2}(?:app|main|wsgi|asgi|server|application|api|run|index|__init__)\.py|\w+\.py'
  match: '(?m)^(\w+)(?:\s*:\s*\w+)?\s*=\s*(?:\w+\.)?(?:FastAPI|Starlette|Litestar|Quart)\('
  set: {asgi: '{{module .path}}:{{.it}}'}
- {uses: 'fastapi|starlette|litestar|quart', file: *modules, match: '(?m)^(app|application)\s*=\s*\w+\(', set: {asgi: '{{module .path}}:{{.it}}'}}
# The script that starts a package may be the one that imports its views.
- {uses: flask, file: '(?:main|run|runserver|server|wsgi)\.py', match: '(?m)^from [\w.]+ import (?:\w+, *)*(app|application)(?:,|$)', set: {wsgi: '{{module .path}}:{{.it}}'}}
- {uses: 'flask|bottle|falcon', file: *modules, match: '(?m)^(\w+)\s*=\s*(?:\w+\.)?(?:Flask|Bottle|App|create_app)\(', set: {wsgi: '{{module .path}}:{{.it}}'}}
- {uses: flask, file: *modules, match: '(?m)^def create_app\(', set: {wsgi: '{{module .path}}:create_app()'}}
# A script in a directory that is no package imports its neighbours by their bare names.
- {file: '\w+/__init__\.py', mark: has_packages}
- {source: '.*\.py', match: '(?m)^from (?:\.\w*|(?:api|app|backend|server|src)\.[\w.]+) import', mark: has_packages}
- {if: not (or .django .has_packages), text: '{{or .asgi .wsgi}}', match: '^(\w+)\.\w+:', mark: in_directory, add: {python_path: '/app/{{.it}}'}}
# There, app/app.py hides its directory's name.
- {if: .in_directory, text: '{{.asgi}}', match: &hides '^(?:api|app|server)\.((?:api|app|server):.*)', replace: {asgi: '{{.it}}'}}
- {if: .in_directory, text: '{{.wsgi}}', match: *hides, replace: {wsgi: '{{.it}}'}}
- {if: .asgi, set: {web: 'uvicorn {{.asgi}} --host 0.0.0.0 --port $PORT'}}
- {file: 'gunicorn\.conf\.py', set: {bind: ' --bind 0.0.0.0:$PORT'}}
# With this variable, importing a script does not start the server for development.
- {if: and .wsgi (not .web), uses: flask, file: *modules, match: '(?m)^\w+\.run\(', add: {defaults: FLASK_RUN_FROM_CLI=true}}
# Socket.IO keeps its sessions in the process.
- {if: .wsgi, uses: flask-socketio, set: {web: "gunicorn{{.bind}} --threads 100 --access-logfile - '{{.wsgi}}'"}}
- {if: .wsgi, set: {web: "gunicorn{{.bind}} --workers 2 --threads 4 --access-logfile - '{{.wsgi}}'"}}
- {uses: 'aiohttp|tornado|sanic|gradio|dash|nicegui|cherrypy', file: '[\w-]+\.py', match: '\.(?:run_app|listen|launch|run_server|quickstart)\(|\b(?:app|ui)\.run\(', set: {web: 'python {{.path}}'}}
# A script starts its own server, which most frameworks put on 127.0.0.1 and on a port of their own.
- {text: '{{.web}}', match: '^python3? [\w/-]+\.py$', mark: is_script}
- {if: .is_script, file: *modules, match: '0\.0\.0\.0|Server\(\(["'']{2}|run_app\(|\.listen\(', mark: is_reachable}
- {if: and .is_script (not .is_reachable), text: '{{.web}}', match: ' (.*)', as: loopback}
- {if: and .is_script (not .reads_port) (not .own_dockerfile), mark: guessed_port}
- {if: .guessed_port, uses: dash, set: {usual_port: '8050'}}
- {if: .guessed_port, uses: gradio, set: {usual_port: '7860'}}
- {if: .guessed_port, uses: flask, set: {usual_port: '5000'}}
- {uses: streamlit, file: '[\w-]+\.py', match: 'import streamlit', set: {web: 'streamlit run {{.path}} --server.port $PORT --server.headless true'}}
- {uses: flask, passwords: [SECRET_KEY], environment: {SECRET_KEY: '${SECRET_KEY:?}'}}
- {if: .wsgi, uses: flask-migrate, file: 'migrations/env\.py', set: {migrate: "FLASK_APP='{{.wsgi}}' flask db upgrade"}}
- {file: 'alembic\.ini', set: {migrate: alembic upgrade head}}
- {if: not (or .postgres .mysql .django), uses: '(?:flask-)?sqlalchemy|sqlmodel|peewee', mark: unknown_sqlite}
- {if: not (or .postgres .mysql .django), source: '.*\.py', match: 'sqlite3\.connect\(', mark: unknown_sqlite}
- {uses: flask-sqlalchemy, mark: has_instance}
- {uses: flask, source: '.*\.py', match: '\.instance_path\b', mark: has_instance}
- {set: {sqlite_url: 'sqlite:////data/app.db'}}
# Without migrations, the author makes the tables in a shell, or in a block that a server never runs.
- if: not .migrate
  uses: flask-sqlalchemy
  text: '{{.wsgi}}'
  match: '^([\w.]+):'
  set: {wsgi_module: '{{.it}}'}
- if: .wsgi_module
  text: '{{.wsgi}}'
  match: ':(.*)'
  set:
    migrate: >-
      python -c 'import {{.wsgi_module}} as m; app = m.{{.it}}; app.app_context().push();
      db = app.extensions.get("sqlalchemy"); db and getattr(db, "db", db).create_all()'
# An SQLite file may be outside the volumes, where a job's work would be lost.
- {if: and .migrate .web (not .migrates_at_start) (or .unknown_sqlite .wsgi_module), replace: {web: '{{.migrate}} && {{.web}}'}, mark: migrates_at_start}
- {if: and .migrate (not .migrates_at_start), set: {release: '{{.migrate}}'}}

# A server that the commands need and the dependencies lack
- {uses: gunicorn, mark: has_gunicorn}
- {uses: 'uvicorn|fastapi\[(?:standard|all)\]', mark: has_uvicorn}
- {if: not .has_gunicorn, text: '{{.commands}}', match: gunicorn, add: {tools: gunicorn}}
- {if: not .has_uvicorn, text: '{{.commands}}', match: uvicorn, add: {tools: uvicorn}}
