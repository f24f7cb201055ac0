COPY --from=node:{{.node}}-slim /usr/local/bin/node /usr/local/bin/
COPY --from=node:{{.node}}-slim /usr/local/lib/node_modules /usr/local/lib/node_modules
RUN ln -s ../lib/node_modules/npm/bin/npm-cli.js /usr/local/bin/npm \
    && ln -s ../lib/node_modules/npm/bin/npx-cli.js /usr/local/bin/npx
