# Sourced by scripts/bench: the toolbox beside busybox-static and the GNU tools, on large inputs.
# ROWS is the number of lines in the input. MEASURE=cpu compares CPU time, which suits a busy machine.

say "Toolbox: each command on large inputs, beside busybox-static and GNU"
need busybox-static coreutils findutils grep sed gawk mawk dash bzip2 xz-utils
# Installed, as it would be used: the page cache holds a file that was just linked in another way.
mkdir "$work/bin"
cp "$(dirname "$isopod")/isobox" "$work/bin/"
isobox=$work/bin/isobox
"$isobox" --install -s "$work/bin"
note "isobox: $(($(wc -c <"$isobox") / 1024)) KiB, $("$isobox" --list | wc -l) applets"

input=$work/input
mkdir -p "$input/tree"
# The same every time: a list of numbers in an order that looks random, and words.
awk -v rows="${ROWS:-1500000}" 'BEGIN { x = 1; for (i = 0; i < rows; i++) { x = (x * 1103515245 + 12345) % 2147483648
    printf "%d\tfield%d some words here %x\n", x, i % 1000, x } }' >"$input/lines"
cut -f 1 "$input/lines" >"$input/numbers"
sort "$input/lines" | cut -f 2 | sort >"$input/sorted"
i=0
while [ $i -lt 100 ]; do
    mkdir -p "$input/tree/d$i"
    (cd "$input/tree/d$i" && seq 1 50 | xargs touch)
    i=$((i + 1))
done

# figures FILE: of hyperfine's JSON, each command's median time or mean CPU time, in milliseconds.
figures() {
    if [ "${MEASURE:-}" = cpu ]; then jq -r '.results[] | (.user + .system) * 1000' "$1"; else medians "$1"; fi
}

# versus NAME ARGUMENTS: figures of the three, and the ratios. A shell reads the arguments, and runs
# $prepare before each run.
versus() {
    name=$1
    shift
    hyperfine --style none --warmup 1 --runs "${RUNS:-3}" --prepare "${prepare:-:}" \
        --export-json "$work/result.json" \
        "$isobox $name $* >/dev/null" "/bin/busybox $name $* >/dev/null" "$name $* >/dev/null" \
        >/dev/null 2>"$work/hyperfine.log" || {
        note "$name $*: $(head -n 1 "$work/hyperfine.log")"
        return 0
    }
    # shellcheck disable=SC2046
    label="$name $*" row $(figures "$work/result.json")
}

# row OURS BUSYBOX OTHER: milliseconds, and their ratios, after $label.
row() {
    label="$label" awk -v a="$1" -v b="$2" -v c="$3" -v other="${other:-gnu}" 'BEGIN {
        label = ENVIRON["label"]
        gsub(/[^ <]*\//, "", label)
        printf "  %-38s %8.1f ms   busybox %8.1f ms (%.2f)   %s %8.1f ms (%.2f)\n",
            label, a, b, a / b, other, c, a / c }'
}

versus cat "$input/lines"
versus wc "$input/lines"
versus wc -l "$input/lines"
versus sort "$input/lines"
versus sort -n "$input/numbers"
versus sort -k2 "$input/lines"
versus uniq "$input/sorted"
versus uniq -c "$input/sorted"
versus cut -f 1 "$input/lines"
versus cut -c 1-10 "$input/lines"
versus tr a-z A-Z "<$input/lines"
versus tr -d 0-9 "<$input/lines"
# GNU's grep looks for no more than a first match where nobody reads the others.
versus grep field77 "$input/lines | cat"
versus grep -E "'d[0-9]+7 .*(a|4)[0-9]\$'" "$input/lines | cat"
versus grep -i WORDS "$input/lines | cat"
versus grep -v -c field1 "$input/lines | cat"
versus sed "s,some,any," "$input/lines"
versus sed -n "'s,field\([0-9]*\),\1-&,gp'" "$input/lines"
versus awk "'{ sum += \$1 } END { print sum }'" "$input/lines"
versus awk "'{ count[\$2]++ } END { for (key in count) print key, count[key] }'" "$input/lines"
versus head -n 1000000 "$input/lines"
versus tail -n 100000 "$input/lines"
versus tac "$input/lines"
versus md5sum "$input/lines"
versus sha1sum "$input/lines"
versus sha256sum "$input/lines"
versus sha512sum "$input/lines"
versus base64 "$input/lines"
versus od "$input/numbers"
versus seq 2000000
versus find "$input/tree" -name 7
versus du -s "$input/tree"
versus ls -lR "$input/tree"
versus dd "if=$input/lines" bs=64k
versus tee "$input/copy <$input/lines"
sed '0~1000s/some/any/' "$input/lines" >"$input/edited"
versus diff -u "$input/lines $input/edited | cat"
versus xargs /bin/true "<$input/numbers"
versus stat "$input/tree/*/*"
versus touch "$input/tree/*/*"
versus chmod -R u+w "$input/tree"
versus chown -R 0:0 "$input/tree"
prepare="rm -rf $input/copy"
versus cp "$input/lines" "$input/copy"
versus cp -a "$input/tree" "$input/copy"
prepare="rm -rf $input/copy; mkdir $input/copy"
versus mkdir "\$(seq -f $input/copy/%g 2000)"
versus ln -s "$input/tree/*" "$input/copy"
prepare="rm -rf $input/copy $input/moved; cp -a $input/tree $input/copy; mkdir $input/moved"
versus mv "$input/copy/*" "$input/moved"
versus rm -r "$input/copy"
prepare=
gzip -c "$input/lines" >"$input/lines.gz"
bzip2 -c "$input/lines" >"$input/lines.bz2"
xz -1 -c "$input/lines" >"$input/lines.xz"
tar cf "$input/tree.tar" -C "$input" tree lines
mkdir "$input/unpacked"
versus gzip -c "$input/lines"
versus gzip -dc "$input/lines.gz"
versus bzip2 -dc "$input/lines.bz2"
versus xz -dc "$input/lines.xz"
versus tar cf - -C "$input" tree lines
versus tar tf "$input/tree.tar"
versus tar xf "$input/tree.tar" -C "$input/unpacked"

say "The shell, beside busybox ash and dash, each with its own tools"
cat >"$input/loops" <<'EOF'
i=0
while [ "$i" -lt 300000 ]; do
    case $i in *7) odd=$((odd + 1)) ;; esac
    i=$((i + 1))
done
for word in $(seq 100000); do last=$word; done
EOF
cat >"$input/substitutions" <<'EOF'
i=0
while [ "$i" -lt 3000 ]; do
    name=$(echo "file-$i.txt")
    base=${name%.txt}
    i=$((${base#file-} + 1))
done
EOF
cat >"$input/pipelines" <<'EOF'
i=0
while [ "$i" -lt 500 ]; do
    echo "$i some words" | cat | while read -r number rest; do : "$rest"; done
    i=$((i + 1))
done
EOF
for script in loops substitutions pipelines; do
    hyperfine -N --style none --warmup 1 --runs "${RUNS:-7}" --export-json "$work/result.json" \
        "env PATH=$work/bin $isobox sh $input/$script" "/bin/busybox ash $input/$script" \
        "dash $input/$script" >/dev/null 2>&1
    # shellcheck disable=SC2046
    label=$script other=dash row $(figures "$work/result.json")
done

say "Start-up time"
for name in basename dirname echo cat ls; do
    hyperfine -N --style none --warmup 20 --runs "${RUNS:-200}" --export-json "$work/result.json" \
        "$isobox $name /dev/null" "/bin/busybox $name /dev/null" >/dev/null 2>&1 || continue
    # shellcheck disable=SC2046
    set -- "$name" $(figures "$work/result.json")
    awk -v n="$1" -v a="$2" -v b="$3" 'BEGIN { printf "  %-34s %9.2f ms   busybox %9.2f ms (%.2f)\n", n, a, b, a / b }'
done
# What `cat` says of itself.
resident() { "$1" cat /proc/self/status | awk '/^VmHWM/ { print $2 " KiB" }'; }
note "resident memory of a small applet: $(resident "$isobox"), busybox $(resident /bin/busybox)"
