# The rules that come before a language's own. src/generate/rule.rs describes the keys.
- {text: '{{.web}}', match: '(?:--port[ =]|\s-p ?|(?:0\.0\.0\.0|\]|[ =]):|PORT=)(\d{2,5})\b', as: port}
- {text: '{{.web}}', match: 'migrat|db upgrade|db:prepare|alembic', mark: migrates_at_start}
- {source: '.*', match: '["'']PORT\b|\$\{PORT\b', mark: reads_port}
# In a compiled program, a field of this name may be a constant.
- {if: not (eq .language "Go" "Rust"), source: '.*', match: '[.{]PORT\b', mark: reads_port}
