# Sourced by scripts/bench: `isopod infra` beside OpenTofu, on terraform_data resources made by
# `count` and in a chain of blocks. SIZE is their number.

need time
use_conda_peers
size=${SIZE:-1000}
runs=${RUNS:-3}
area=$work/infra
export CHECKPOINT_DISABLE=1
ours="$isopod infra"
theirs="unshare --net tofu"
say "Infra: isopod beside $($theirs version | head -n 1)"

# configuration count|chain SIZE
configuration() {
    awk -v shape="$1" -v size="$2" 'BEGIN {
        if (shape == "count") printf "resource \"terraform_data\" \"r\" {\n  count = %d\n  input = count.index\n}\n", size
        else for (i = 0; i < size; i++)
            printf "resource \"terraform_data\" \"r%d\" {\n  input = %s\n}\n", i, i ? "terraform_data.r" (i - 1) ".id" : 0
    }'
}

# measure PROGRAM SHAPE SIZE RUNS ARGUMENT...: prints the milliseconds and peak KiB of the median
# run, each from an empty state.
measure() {
    program=$1 shape=$2 count=$3 times=$4
    shift 4
    : >"$work/infra.runs"
    for _ in $(seq "$times"); do
        rm -rf "$area"
        mkdir "$area"
        configuration "$shape" "$count" >"$area/main.tf"
        start=$(date +%s%N)
        # shellcheck disable=SC2086 # The program is several words.
        env time -f %M -o "$work/infra.memory" $program -chdir="$area" "$@" -no-color >/dev/null ||
            fail "$program $* failed"
        echo "$((($(date +%s%N) - start) / 1000)) $(cat "$work/infra.memory")" >>"$work/infra.runs"
    done
    sort -n "$work/infra.runs" | awk -v middle=$(((times + 1) / 2)) 'NR == middle { print $1 / 1000, $2 }'
}

for shape in count chain; do
    for step in "0.1 plan" "0.05 apply -auto-approve"; do
        bar=${step%% *} command=${step#* }
        title="${command%% *}, $size by $shape"
        # shellcheck disable=SC2086
        small=$(measure "$ours" "$shape" "$size" "$runs" $command)
        # OpenTofu takes most of a minute for the chain, so it runs once.
        # shellcheck disable=SC2086
        peer=$(measure "$theirs" "$shape" "$size" 1 $command)
        report "$title" "$bar" "${small% *}" "${peer% *}"
        report "$title: memory" 0.25 $((${small#* } / 1024)) $((${peer#* } / 1024)) | sed 's/ ms/ MB/g'
        # The state of a chain names n²/2 dependencies, so three times the blocks are nine times the
        # state. Ten times as many would be 1.8 GB.
        factor=10 growth="ten times as many"
        [ "$shape ${command%% *}" != "chain apply" ] || factor=3 growth="nine times the state"
        # shellcheck disable=SC2086
        large=$(measure "$ours" "$shape" $((size * factor)) "$runs" $command)
        report "$title: $growth" 12 "${large% *}" "${small% *}"
    done
done
