{{if .sqlite_files}}
# SQLite follows these links into the volume. A file from the repository is its first content.
RUN for file in {{join .sqlite_files " "}}; do \
        kept="/data/$(echo "$file" | tr / +)" && mkdir -p "$(dirname "$file")" \
        && if [ -f "$file" ] && [ ! -L "$file" ]; then mv "$file" "$kept"; fi \
        && ln -sf "$kept" "$file" || exit; \
    done
{{end}}
{{if .needs_dotenv}}
# The program insists on this file. Its variables come from the environment.
RUN touch .env
{{end}}
ENV PORT={{or .inner_port .port}}
EXPOSE {{.port}}
{{if .inner_port}}
# Delete this relay once the program listens on 0.0.0.0, and send visitors to port {{.inner_port}}.
ENTRYPOINT ["sh", "-c", "socat TCP-LISTEN:{{.port}},fork,reuseaddr,backlog=512 TCP:localhost:{{.inner_port}} & exec \"$@\"", "relay"]
{{end}}
CMD {{exec (or .web (index .services 0).command)}}
