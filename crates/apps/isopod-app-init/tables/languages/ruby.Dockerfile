FROM ruby:{{.version}} AS build
WORKDIR /app
ENV RAILS_ENV=production RACK_ENV=production BUNDLE_PATH=/usr/local/bundle BUNDLE_WITHOUT=development:test
COPY {{if .needs_source}}. .{{else}}{{join .manifests " "}} ./{{end}}
{{if .bundler}}
RUN gem install bundler --version {{.bundler}}
{{end}}
{{if and .locked (not .locked_for_linux)}}
RUN bundle lock --add-platform x86_64-linux aarch64-linux && cp Gemfile.lock /tmp/
{{end}}
RUN {{if .locked}}BUNDLE_FROZEN=true {{end}}bundle install && rm -rf /usr/local/bundle/ruby/*/cache
{{if or .needs_node (and .assets .js)}}
{{part "node"}}
{{end}}
{{if and .assets .js}}
{{part "javascript"}}
{{else if not .needs_source}}
COPY . .
{{end}}
{{if and .locked (not .locked_for_linux)}}
RUN cp /tmp/Gemfile.lock .
{{end}}
{{if .gems}}
# Move these into the Gemfile.
RUN bundle add {{join .gems " "}}
{{end}}
{{if .site}}
RUN JEKYLL_ENV=production bundle exec jekyll build --baseurl ''

{{part "nginx"}}
{{else}}
{{if .assets}}
RUN {{range .placeholders}}{{.}} \
    {{end}}bundle exec rails assets:precompile && rm -rf node_modules tmp/cache
{{end}}
{{if .rails}}
RUN mkdir -p log storage tmp/pids
{{end}}

FROM ruby:{{.version}}-slim
{{if .packages}}
{{part "packages"}}
{{end}}
{{if .needs_node}}
COPY --from=build /usr/local/bin/node /usr/local/bin/
{{end}}
{{part "user"}}
COPY --from=build /usr/local/bundle /usr/local/bundle
COPY --from=build --chown=app:app /app ./
USER app
ENV RAILS_ENV=production RACK_ENV=production BUNDLE_PATH=/usr/local/bundle BUNDLE_WITHOUT=development:test
{{if .rails}}
ENV RAILS_LOG_TO_STDOUT=1 RAILS_SERVE_STATIC_FILES=1
{{end}}
{{part "start"}}
{{end}}
