# shellcheck shell=bash
# The Git host of git-host.sh, as the real Gitea in GITEA. It sends its own deliveries.
gitea() { SSL_CERT_FILE=/run/ca.pem "$GITEA" --work-path /run/gitea --config /run/gitea/app.ini "$@"; }

# api ACCOUNT METHOD PATH [BODY]
api() {
    curl --silent --show-error --fail-with-body --user "$1:password" --request "$2" \
        --json "${4:-"{}"}" "http://127.0.0.1:3000/api/v1$3"
}

start_host() {
    mkdir /run/gitea
    cat >/run/gitea/app.ini <<'INI'
I_AM_BEING_UNSAFE_RUNNING_AS_ROOT = true
[server]
HTTP_ADDR = 127.0.0.1
DISABLE_SSH = true
OFFLINE_MODE = true
[database]
DB_TYPE = sqlite3
[security]
INSTALL_LOCK = true
[webhook]
ALLOWED_HOST_LIST = loopback
[cron.update_checker]
ENABLED = false
INI
    gitea migrate >/run/host.log
    for account in team guest; do
        gitea admin user create --username $account --password password --email $account@shop.test --must-change-password=false
    done
    token=$(gitea admin user generate-access-token --username team --scopes write:repository --raw | tail -n 1)
    gitea web >>/run/host.log 2>&1 &
    await api team POST /user/repos '{"name": "shop", "private": true, "default_branch": "main"}'
    api team PUT /repos/team/shop/collaborators/guest '{"permission": "read"}'
    git remote add origin http://team:password@127.0.0.1:3000/team/shop.git
}

add_webhook() {
    local config="{\"url\": \"$1\", \"secret\": \"$2\", \"content_type\": \"json\"}"
    api team POST /repos/team/shop/hooks \
        "{\"type\": \"gitea\", \"active\": true, \"events\": [\"push\", \"pull_request\"], \"config\": $config}"
}

push_main() { git push --quiet origin main; }
repeat_push() { await_operation api team POST /repos/team/shop/hooks/1/tests; }

open_pull() {
    git push --quiet origin "$2"
    await api team POST /repos/team/shop/pulls "{\"title\": \"a\", \"base\": \"main\", \"head\": \"$2\"}"
}

push_guest_pull() {
    local fork=http://guest:password@127.0.0.1:3000/guest/shop.git
    if api guest GET /repos/guest/shop >/dev/null 2>&1; then
        git push --quiet $fork "$2"
        return
    fi
    api guest POST /repos/team/shop/forks
    git push --quiet $fork "$2"
    await api guest POST /repos/team/shop/pulls "{\"title\": \"b\", \"base\": \"main\", \"head\": \"guest:$2\"}"
}

close_pull() { await_operation api team PATCH "/repos/team/shop/pulls/$1" '{"state": "closed"}'; }
# Gitea's API repeats no delivery. This starts the same operation.
repeat_pull() { isopod site git deploy shop --pull "$1"; }

last_status() {
    api team GET "/repos/team/shop/commits/$(git rev-parse "$1")/status" |
        jq -r '.statuses[0] | [.status, .target_url] | join(" ")'
}

# await_operation COMMAND...: runs it, and waits until its delivery has arrived.
await_operation() {
    local before
    before=$(operations | jq length)
    "$@"
    has_more() { [ "$(operations | jq length)" -gt "$before" ]; }
    await has_more
}
