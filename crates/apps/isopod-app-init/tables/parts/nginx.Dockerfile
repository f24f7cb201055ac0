FROM nginxinc/nginx-unprivileged:stable-alpine
COPY <<"END" /etc/nginx/conf.d/default.conf
server {
    listen {{.port}};
    root /srv/site;
    absolute_redirect off;
    server_tokens off;
    gzip on;
    gzip_types text/css application/javascript application/json image/svg+xml;

    location = /.health { access_log off; return 204; }
    location ~ /\.(?!well-known/) { return 404; }
{{if .single_page}}
    location / { try_files $uri $uri/ /index.html; }
{{else}}
    location / { try_files $uri $uri.html $uri/ =404; }
{{end}}
}
END
COPY --chown=nginx {{if .serves_source}}{{.site}}{{else}}--from=build /app/{{.site}}{{end}} /srv/site
EXPOSE {{.port}}
