#!/bin/sh
set -eu
PATH=/.isopod/bin:$PATH
# Only root could apply an archive's entry for "." to the sandbox.
untar() {
  staging=$(mktemp -d .fetch.XXXXXX)
  tar -xof "$1" -C "$staging"
  find "$staging" -mindepth 1 -maxdepth 1 -print0 | xargs -0 -r cp -alft .
  rm -rf "$staging" || :
}
while [ $# -gt 0 ]; do
  uri=$1 file=./$2 mode=$3
  shift 3
  mkdir -p "${file%/*}"
  case $uri in
    /*) cp "$uri" "$file" ;;
    *) wget -q -T 60 -O "$file" "$uri" ;;
  esac
  case $mode:$file in
    executable:*) chmod +x "$file" ;;
    extract:*.tar | extract:*.tar.[gx]z | extract:*.tar.bz2 | extract:*.t[gx]z | extract:*.tbz2) untar "$file" ;;
    extract:*.gz) gzip -dc "$file" >"${file%.gz}" ;;
    extract:*.zip) unzip -oq "$file" ;;
  esac
done
