# shellcheck shell=bash
# The Git host of git-host.sh, as git_host.py plays it. Its deliveries are sent from here.
stand_in() { python3 "$scripts/git_host.py" "$KIND" "$@"; }

start_host() {
    mkdir -p /run/host/pulls
    git init --quiet --bare /run/host/team/shop.git
    git remote add origin /run/host/team/shop.git
    stand_in 2>/run/host.log &
    await curl --silent http://127.0.0.1:3000
    token=sesame
}

add_webhook() { hook=$1 secret=$2; }

# deliver GITHUB_EVENT GITLAB_EVENT BODY
deliver() {
    local headers=(--header "X-Gitlab-Event: $2" --header "X-Gitlab-Token: $secret")
    if [ "$KIND" = github ]; then
        local tag
        tag=$(printf %s "$3" | openssl dgst -sha256 -hmac "$secret" -r | cut -d' ' -f1)
        headers=(--header "X-GitHub-Event: $1" --header "X-Hub-Signature-256: sha256=$tag")
    fi
    visit --fail-with-body "${headers[@]}" --data-binary "$3" "$hook"
}

repeat_push() {
    deliver push 'Push Hook' '{"ref": "refs/heads/main", "sender": {"login": "ada"}, "user_username": "ada"}'
}

push_main() { git push --quiet origin main && repeat_push; }

# announce NUMBER GITHUB_ACTION GITLAB_ACTION
announce() {
    local filter="{action: \"$2\", pull_request: .}"
    [ "$KIND" = github ] || filter="{object_attributes: (. + {action: \"$3\"})}"
    deliver pull_request 'Merge Request Hook' "$(stand_in "$1" | jq -c "$filter")"
}

open_pull() {
    git push --quiet origin "$2"
    echo "open $2 $(git rev-parse "$2") 1" >"/run/host/pulls/$1"
    announce "$1" opened open
}

# Opens a pull request from a fork, or gives it a new commit.
push_guest_pull() {
    git push --quiet origin "$2:refs/pull/$1/head"
    echo "open $2 $(git rev-parse "$2") 2" >"/run/host/pulls/$1"
    announce "$1" synchronize update
}

close_pull() {
    sed -i 's/^open/closed/' "/run/host/pulls/$1"
    announce "$1" closed merge
}

# A delivery from the time when a pull request was open.
repeat_pull() { announce "$1" opened open; }

last_status() {
    jq -rs --arg sha "$(git rev-parse "$1")" \
        'map(select(.sha == $sha)) | last | [.state, .target_url // ""] | join(" ")' /run/host/statuses
}
