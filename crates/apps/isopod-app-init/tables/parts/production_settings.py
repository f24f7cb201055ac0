"""The settings of a container: those of {{.settings}}, with what production needs."""

import os
from urllib.parse import unquote, urlsplit

os.environ.setdefault("SECRET_KEY", os.environ["DJANGO_SECRET_KEY"])
{{if and .sqlite .parses_url}}
os.environ.setdefault("DATABASE_URL", "sqlite:////data/db.sqlite3")
{{end}}

from {{.settings}} import *  # noqa: E402, F403

DEBUG = False
SECRET_KEY = os.environ["DJANGO_SECRET_KEY"]
ALLOWED_HOSTS = os.environ["DJANGO_ALLOWED_HOSTS"].split(",")

# The proxy terminates TLS, and replaces this header in each request.
SECURE_PROXY_SSL_HEADER = ("HTTP_X_FORWARDED_PROTO", "https")
SESSION_COOKIE_SECURE = CSRF_COOKIE_SECURE = ALLOWED_HOSTS != ["localhost"]
if ALLOWED_HOSTS == ["localhost"]:
    SECURE_SSL_REDIRECT = False

database = globals().setdefault("DATABASES", {}).setdefault("default", {})
if not os.environ.get("DATABASE_URL", "sqlite").startswith("sqlite"):
    url = urlsplit(os.environ["DATABASE_URL"])
    backend = "mysql" if url.scheme.startswith("mysql") else "postgresql"
    # A backend of the same family, such as PostGIS, stays.
    if backend[:4] not in database.get("ENGINE", ""):
        database.update(ENGINE=f"django.db.backends.{backend}", OPTIONS={})
    database.update(
        HOST=url.hostname,
        PORT=url.port or "",
        NAME=url.path.lstrip("/"),
        USER=unquote(url.username or ""),
        PASSWORD=unquote(url.password or ""),
    )
    if not url.query:
        database.get("OPTIONS", {}).pop("sslmode", None)
{{if .sqlite}}
elif "sqlite" in database.get("ENGINE", ""):
    database["NAME"] = "/data/db.sqlite3"
    database.get("OPTIONS", {}).pop("sslmode", None)
{{end}}
{{if .media}}

MEDIA_ROOT = "/media"
{{end}}

# WhiteNoise serves the files that `collectstatic` gathers during the build.
STATIC_ROOT = "/app/collected-static"
MIDDLEWARE = list(globals().get("MIDDLEWARE", globals().get("MIDDLEWARE_CLASSES", [])))
if not any(name.startswith("whitenoise.") for name in MIDDLEWARE):
    has_security = "django.middleware.security.SecurityMiddleware" in MIDDLEWARE[:1]
    MIDDLEWARE.insert(int(has_security), "whitenoise.middleware.WhiteNoiseMiddleware")

# Without DEBUG, Django's default is to mail errors and print none.
if "LOGGING" not in globals():
    LOGGING = {
        "version": 1,
        "disable_existing_loggers": False,
        "handlers": {
            "console": {"class": "logging.StreamHandler"},
        },
        "root": {"handlers": ["console"], "level": "WARNING"},
    }
