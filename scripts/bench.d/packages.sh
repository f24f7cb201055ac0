# Sourced by scripts/bench: the size of isopod/base, solving against a large index, and installing beside
# tar. With APK_TOOLS=/path/to/apk, apk-tools is measured on the same inputs.

say "Packages"
need hyperfine jq time
apk=${isopod%/*}/apk
cd "$work" || exit 1

"$isopod" package base --output base.tar
"$isopod" package base --output again.tar 2>/dev/null
cmp base.tar again.tar || fail "isopod/base is not reproducible"
note "isopod/base: at most 4 MB compressed"

# measure COMMAND [PREPARATION]: prints the median wall time and the mean CPU time in milliseconds.
measure() {
    hyperfine --style none --warmup 1 --runs "${RUNS:-10}" --prepare "${2:-:}" --export-json result.json "$1" \
        >/dev/null 2>hyperfine.log || fail "$(cat hyperfine.log)"
    jq -r '.results[0] | "\(.median * 1000) \((.user + .system) * 1000)"' result.json
}

# An index shaped like Alpine's: each package has a library and a command, and needs earlier libraries.
awk 'BEGIN {
    srand(1)
    for (i = 1; i <= 25000; i++) {
        printf "C:X1%040d\nP:package%d\nV:1.%d.0-r0\nA:noarch\nS:1000\nI:4096\n", i, i, i % 30
        printf "T:Package number %d of the benchmark\nU:https://example.org/%d\nL:MIT\no:package%d\n", i, i, i
        printf "m:Benchmark <bench@example.org>\nt:1700000000\nc:%040d\nD:", i
        for (n = 0; n < 4 && i > 1; n++) printf "so:lib%d.so.1 ", 1 + int((i - 1) * rand() ^ 6)
        printf "\np:so:lib%d.so.1=1.0 cmd:tool%d=1.%d.0-r0\n\n", i, i, i % 30
    }
}' >APKINDEX
tar -czf APKINDEX.tar.gz APKINDEX
mkdir empty
solve="--root empty --allow-untrusted -X $work/APKINDEX.tar.gz add --initdb --simulate $(seq -f package%g 50 50 25000 | xargs)"
"$apk" --root empty add --quiet --initdb
ours=$(measure "$apk $solve")
report "load 25,000, solve 500: CPU beside 200 ms" 1 "${ours#* }" 200
[ -z "${APK_TOOLS:-}" ] || report "the same beside apk-tools" 0.8 "${ours#* }" "$(measure "$APK_TOOLS $solve" | cut -d' ' -f2)"

# 300 packages, each with one of this machine's programs and 30 of its headers.
mkdir repository archives
find /usr/bin -type f -size +16k -size -1024k | sort | head -n 300 >programs
find /usr/include -type f | sort >headers
for i in $(seq 300); do
    rm -rf files
    mkdir -p "files/usr/share/package$i"
    { sed -n "${i}p" programs; awk -v i="$i" 'NR % 31 == i % 31 && n++ < 30' headers; } |
        xargs cp --backup=numbered -t "files/usr/share/package$i"
    "$apk" mkpkg -I "name:package$i" -I version:1 -F files -o "repository/package$i-1.apk"
    tar -C files -czf "archives/$i.tar.gz" usr
done
"$apk" mkndx --quiet --allow-untrusted -o repository/index.adb repository/*.apk
cat archives/*.tar.gz >all.tar.gz
install="--root root --allow-untrusted -X $work/repository/index.adb add --quiet --initdb $(seq -f package%g 300 | xargs)"
fresh='rm -rf root; mkdir root'
ours=$(measure "$apk $install" "$fresh")
report "install 300 packages beside one tar" 1.67 "${ours% *}" "$(measure 'tar -C root -xizf all.tar.gz' "$fresh" | cut -d' ' -f1)"
[ -z "${APK_TOOLS:-}" ] || report "the same beside apk-tools" 0.8 "${ours% *}" "$(measure "$APK_TOOLS $install" "$fresh" | cut -d' ' -f1)"
sh -c "$fresh"
# shellcheck disable=SC2086
note "peak memory of the installation: $(($(/usr/bin/time -f %M "$apk" $install 2>&1) / 1024)) MiB (at most 60)"
