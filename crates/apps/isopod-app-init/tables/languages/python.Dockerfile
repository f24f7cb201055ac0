FROM python:{{.version}} AS build
{{if eq .manager "uv" "poetry" "pipenv"}}
RUN pip install --no-cache-dir {{.manager}}
{{end}}
RUN python -m venv /opt/venv
ENV VIRTUAL_ENV=/opt/venv PATH=/opt/venv/bin:$PATH
WORKDIR /app
{{if eq .manager "uv"}}
ENV UV_PROJECT_ENVIRONMENT=/opt/venv UV_PYTHON=/opt/venv/bin/python UV_LINK_MODE=copy UV_COMPILE_BYTECODE=1
{{if not .local_packages}}
COPY pyproject.toml uv.lock ./
RUN --mount=type=cache,target=/root/.cache uv sync --frozen --no-dev --inexact --no-install-project
{{end}}
COPY . .
RUN --mount=type=cache,target=/root/.cache uv sync --frozen --no-dev --inexact
{{else if eq .manager "poetry"}}
COPY {{if .local_packages}}. .{{else}}pyproject.toml poetry.loc[k] ./{{end}}
RUN --mount=type=cache,target=/root/.cache poetry install --only main --no-root --no-interaction
{{else if eq .manager "pipenv"}}
COPY Pipfile* ./
RUN --mount=type=cache,target=/root/.cache pipenv {{.pipenv}}
{{else if .requirements}}
COPY {{if .needs_source}}. .{{else}}{{.requirements}} {{.requirements}}{{end}}
{{if .frozen_elsewhere}}
# Drop the packages that only the author's system has. PowerShell writes this file in UTF-16.
RUN LC_ALL=C sed -i -E 's/\x00|\xff\xfe//g; /^(pkg.resources|py(pi)?win32|pywinpty|twisted.iocpsupport|backports.zoneinfo)==[^;]*$/Id' requirements.txt
{{end}}
RUN --mount=type=cache,target=/root/.cache pip install -r {{.requirements}}
{{else if .has_package}}
COPY . .
RUN --mount=type=cache,target=/root/.cache pip install .
{{end}}
{{if .tools}}
RUN --mount=type=cache,target=/root/.cache pip install {{join .tools " "}}
{{end}}

FROM python:{{.version}}-slim
{{if .packages}}
{{part "packages"}}
{{end}}
{{part "user"}}
COPY --from=build /opt/venv /opt/venv
COPY --chown=app:app . .
USER app
# Only the proxy and the project's own services reach the container.
ENV PATH=/opt/venv/bin:$PATH PYTHONUNBUFFERED=1 FORWARDED_ALLOW_IPS=*
{{if .python_path}}
ENV PYTHONPATH={{join .python_path ":"}}
{{end}}
{{if .django}}
ENV DJANGO_SETTINGS_MODULE=production_settings
{{if .static_files}}
RUN {{range .placeholders}}{{.}} \
    {{end}}{{range .required}}{{.}} \
    {{end}}python {{.manage}} collectstatic --no-input
{{end}}
{{end}}
{{part "start"}}
