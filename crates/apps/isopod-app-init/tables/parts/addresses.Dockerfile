# These files name a database on localhost. Make them read the variable, and delete this step.
RUN sed -i -E \
{{range .local_schemes}}
{{$name := "DATABASE_URL"}}{{if eq . "mongodb"}}{{$name = "MONGODB_URI"}}{{else if eq . "redis"}}{{$name = "REDIS_URL"}}{{end}}    -e "s#[\"']{{.}}[+a-z0-9]*://([^\"']*@)?(localhost|127\.0\.0\.1)[^\"']*[\"']( *([,;)}]|\r?\$))#{{if eq $.language "Node"}}process.env.{{$name}}{{else}}__import__('os').getenv('{{$name}}'){{end}}\3#g" \
{{end}}
    {{join .local_files " "}}
