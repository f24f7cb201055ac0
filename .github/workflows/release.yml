# Builds, signs and publishes the release of a tag. docs/project/releasing.md says how to set it up.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

jobs:
  release:
    runs-on: ubuntu-24.04
    # The same C library and compiler give the same packages.
    container: rust:1.95.0-bookworm
    timeout-minutes: 240
    environment: release
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false

      - name: Check that the tag names the version
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          grep -qxF "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml

      - name: Check that the long tests have passed on these sources
        env:
          WAIVERS: ${{ vars.RELEASE_WAIVERS }}
        run: |
          printf '%s' "$WAIVERS" | tr -d '\r' | sed '/^$/d; s/^/--waive\n/' | xargs -d '\n' cargo xtask ledger --check

      # The key is not here yet while the dependencies' build scripts run.
      - name: Build
        run: |
          scripts/package --arch amd64 "$RUNNER_TEMP/dist"
          scripts/package --arch arm64 "$RUNNER_TEMP/dist"

      - name: Sign
        env:
          SIGNING_KEY: ${{ secrets.RELEASE_SIGNING_KEY }}
          URL: ${{ github.server_url }}/${{ github.repository }}/releases/latest/download
        run: |
          printf '%s\n' "$SIGNING_KEY" | gpg --batch --import
          key=$(gpg --list-secret-keys --with-colons | awk -F: '$1 == "fpr" { print $10; exit }')
          scripts/release --sign-only --key "$key" --url "$URL" "$RUNNER_TEMP/dist"

      - name: Publish
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          apt-get install -y --no-install-recommends gh
          gh release create "$GITHUB_REF_NAME" --title "isopod ${GITHUB_REF_NAME#v}" \
              --notes "Read CHANGELOG.md before you upgrade." "$RUNNER_TEMP"/dist/*
