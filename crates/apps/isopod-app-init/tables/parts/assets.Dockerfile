FROM node:{{.node}} AS assets
WORKDIR /app
{{part "javascript"}}
RUN {{.js_build}} && rm -rf node_modules .npmrc
