RUN useradd --create-home --uid 10001 app \
    && install -d -o app -g app /app{{range .volumes}} {{.}}{{end}}
WORKDIR /app
