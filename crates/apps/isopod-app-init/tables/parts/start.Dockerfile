{{if .sqlite_files}}
# SQLite follows these links into the volume. A file from the repository is its first content.
RUN for file in {{join .sqlite_files " "}}; do \
        kept="/data/$(echo "$file" | tr / +)" && mkdir -p "$(dirname "$file")" \
        && if [ -f "$file" ] && [ ! -L "$file" ]; then mv "$file" "$kept"; fi \
{{if .schema}}
        && if [ ! -s "$kept" ]; then sqlite3 "$kept" <{{.schema}}; fi \
{{end}}
        && ln -sf "$kept" "$file" || exit; \
    done
{{end}}
{{if .needs_dotenv}}
# The program insists on this file. Its variables come from the environment.
RUN touch .env
{{end}}
{{if .defaults}}
# A stored variable overrides these.
ENV {{join .defaults " "}}
{{end}}
ENV PORT={{.port_prefix}}{{or .inner_port .port}}
EXPOSE {{.port}}
{{if .inner_port}}
# Delete this relay once the program listens on 0.0.0.0, and send visitors to port {{.inner_port}}.
COPY <<"END" /relay.sh
# Beside another port, one on 127.0.0.1 is for administrators. The relay has one too, and 0B00007F is the engine's DNS.
ports=$(cat /proc/net/tcp* | awk '$4 == "0A" && $2 !~ /^0B00007F/ { sub(/.*:/, "", $2); print $2 }' | sort -u | wc -l)
if [ "$ports" -gt 2 ] || [ -e /tmp/relay-closed ]; then
    touch /tmp/relay-closed
    echo "the program has several ports, so {{.inner_port}} stays private: delete the relay, and name the port for visitors" >&2
    exit 1
fi
# A program that binds `localhost` gets only one of its addresses.
if grep -q ":$(printf %04X {{.inner_port}}) [0:]* 0A" /proc/net/tcp; then host=127.0.0.1; else host='[::1]'; fi
[ "$ports" -eq 2 ] && exec socat - "TCP:$host:{{.inner_port}}"
END
ENTRYPOINT ["sh", "-c", "rm -f /tmp/relay-closed; socat TCP-LISTEN:{{.port}},fork,reuseaddr,backlog=512 EXEC:'sh /relay.sh',nofork & exec \"$@\"", "relay"]
{{end}}
CMD {{exec (or .web (index .services 0).command)}}
