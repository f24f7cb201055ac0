FROM php:{{.version}}-apache AS base
COPY --from=mlocati/php-extension-installer:2 /usr/bin/install-php-extensions /usr/local/bin/
RUN install-php-extensions {{join .extensions " "}} \
    && cp "$PHP_INI_DIR/php.ini-production" "$PHP_INI_DIR/php.ini" \
    && echo 'variables_order = EGPCS' >"$PHP_INI_DIR/conf.d/environment.ini"
{{if .short_tags}}
RUN echo 'short_open_tag = On' >"$PHP_INI_DIR/conf.d/tags.ini"
{{end}}
{{if .packages}}
{{part "packages"}}
{{end}}
WORKDIR /app
{{if .symfony}}
ENV APP_ENV=prod
{{end}}
{{if .composer}}

FROM base AS build
RUN apt-get update && apt-get install -y --no-install-recommends git unzip
COPY --from=composer:2 /usr/bin/composer /usr/local/bin/
ENV COMPOSER_ALLOW_SUPERUSER=1 COMPOSER_CACHE_DIR=/root/.cache/composer
COPY composer.json composer.loc[k] ./
RUN --mount=type=cache,target=/root/.cache \
    composer install --no-dev --no-interaction --no-scripts --no-autoloader
COPY . .
{{if .laravel}}
RUN mkdir -p bootstrap/cache storage/app/public storage/logs \
    storage/framework/cache/data storage/framework/sessions storage/framework/views \
    && ln -s ../storage/app/public public/storage
{{end}}
RUN composer install --no-dev --no-interaction --optimize-autoloader
{{range .console}}
RUN php bin/console {{.}}
{{end}}
{{end}}
{{if .js_build}}

# Plugins of the bundler may run PHP.
FROM {{if .composer}}build{{else}}base{{end}} AS assets
{{part "node"}}
{{part "javascript"}}
RUN {{.js_build}} && rm -rf node_modules
{{end}}

FROM base
COPY <<"END" /etc/apache2/sites-available/000-default.conf
ServerName localhost
DocumentRoot /app/{{.document_root}}
# The proxy terminates TLS, and replaces this header in each request.
SetEnvIf X-Forwarded-Proto ^https$ HTTPS=on
<Directory /app/{{.document_root}}>
    Options -Indexes +FollowSymLinks
    AllowOverride All
    Require all granted
{{if .index}}
    DirectoryIndex {{.index}}
{{end}}
{{if .front_controller}}
    FallbackResource /index.php
{{end}}
</Directory>
{{if eq .document_root "."}}
RedirectMatch 404 ^/(vendor/|{{if .writes_data}}data/|{{end}}composer\.(json|lock)$|.*\.(db|sqlite3?)$|\.(?!well-known/))
{{end}}
END
RUN echo 'Listen {{.port}}' >/etc/apache2/ports.conf \
    && a2enmod expires headers rewrite \
    && install -d -o www-data -g www-data /app{{if .sqlite}} /data{{end}}{{if .writes_data}} /app/data{{end}}
COPY {{if .composer}}--from=build --chown=www-data:www-data /app{{else}}--chown=www-data:www-data .{{end}} ./
{{if .js_build}}
COPY --from=assets --chown=www-data:www-data /app/{{or .built_page .document_root}} {{.document_root}}
{{end}}
USER www-data
{{if .uploads}}
RUN mkdir -p {{.uploads}}
{{end}}
{{if and .laravel .sqlite}}
RUN touch /data/database.sqlite
{{end}}
{{part "start"}}
