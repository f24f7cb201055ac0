# The pipelines that a step can name in `uses`. The tools that they call come from the recipe's
# environment. `fetch` is downloaded and verified on the host before its script runs.
fetch:
  inputs:
    uri: {required: true}
    expected-sha256: {}
    expected-sha512: {}
    extract: {default: "true"}
    strip-components: {default: "1"}
    directory: {default: .}
    delete: {default: "false"}
  runs: |
    file=/home/build/$(basename '${{inputs.uri}}')
    if [ '${{inputs.extract}}' = true ]; then
      mkdir -p '${{inputs.directory}}'
      tar -x -o --strip-components='${{inputs.strip-components}}' -C '${{inputs.directory}}' -f "$file"
    fi
    if [ '${{inputs.delete}}' = true ]; then rm "$file"; fi

git-checkout:
  needs: {packages: [git]}
  inputs:
    repository: {required: true}
    destination: {default: .}
    branch: {}
    tag: {}
    depth: {}
    expected-commit: {}
    recurse-submodules: {default: "false"}
    cherry-picks: {}
    sparse-paths: {}
    # These two only describe the source.
    reason: {}
    type-hint: {}
  runs: |
    mkdir -p "${{inputs.destination}}"
    cd "${{inputs.destination}}"
    tag="${{inputs.tag}}" branch="${{inputs.branch}}" depth="${{inputs.depth}}"
    expected="${{inputs.expected-commit}}" sparse="${{inputs.sparse-paths}}"
    picks=$(sed 's/#.*//; s/:.*//' <<'END_OF_CHERRY_PICKS'
    ${{inputs.cherry-picks}}
    END_OF_CHERRY_PICKS
    )
    fail() { echo "git-checkout: $1" >&2; exit 1; }
    [ -z "$tag" ] || [ -z "$branch" ] || fail 'give a branch or a tag, not both'

    # A branch may have moved on from the expected commit, and a cherry-pick needs its parent.
    if [ -n "$picks" ] || { [ -z "$depth$tag" ] && [ -n "$expected" ]; }; then depth=-1; fi
    [ "$depth" = -1 ] && shallow= || shallow=--depth=${depth:-1}
    git init -q .
    git remote add origin "${{inputs.repository}}"
    [ -z "$sparse" ] || git sparse-checkout set --cone $sparse
    if [ -n "$tag" ]; then
      # Builds ask `git describe` for their version.
      git fetch -q $shallow origin "refs/tags/$tag:refs/tags/$tag"
    else
      git fetch -q $shallow origin "${branch:-${expected:-HEAD}}"
    fi
    commit=$(git rev-parse 'FETCH_HEAD^{commit}')
    if [ -n "$expected" ] && [ "$expected" != "$commit" ] && [ "$expected" != "$(git rev-parse FETCH_HEAD)" ]; then
      # Only a full commit ID pins the source: a name could be anything.
      [ -z "$tag" ] && [ "$(git rev-parse -q --verify "$expected^{commit}")" = "$expected" ] &&
        git merge-base --is-ancestor "$expected" "$commit" || fail "checked out $commit, expected $expected"
      commit=$expected
    fi
    git checkout -q -f "$commit"

    # Each is `COMMIT` or `BRANCH/COMMIT`. The committer is fixed, so that the new IDs are too.
    for pick in $picks; do
      case $pick in */*) git fetch -q origin "${pick%/*}" ;; *) git fetch -q origin "$pick" ;; esac
      GIT_COMMITTER_DATE="@$SOURCE_DATE_EPOCH +0000" git -c user.name=isopod -c user.email=isopod@localhost \
        cherry-pick -x "${pick##*/}"
    done
    if [ '${{inputs.recurse-submodules}}' = true ]; then git submodule update --init --recursive; fi

patch:
  inputs:
    patches: {}
    series: {}
    strip-components: {default: "1"}
  runs: |
    files="${{inputs.patches}}" series="${{inputs.series}}"
    [ -z "$series" ] || files=$(sed '/^#/d' "$series")
    for file in ${files:?give patches or series}; do
      patch '-p${{inputs.strip-components}}' <"$file"
    done

autoconf/configure:
  inputs:
    dir: {default: .}
    opts: {}
  runs: |
    cd '${{inputs.dir}}'
    [ -x configure ] || autoreconf -fi
    ./configure --prefix=/usr --sysconfdir=/etc --libdir=/usr/lib --localstatedir=/var \
      --mandir=/usr/share/man --infodir=/usr/share/info ${{inputs.opts}}

autoconf/make:
  needs: {packages: [make]}
  inputs:
    dir: {default: .}
    opts: {}
  runs: make -C '${{inputs.dir}}' -j"$(nproc)" ${{inputs.opts}}

autoconf/make-install:
  needs: {packages: [make]}
  inputs:
    dir: {default: .}
    opts: {}
  runs: |
    make -C '${{inputs.dir}}' install DESTDIR='${{targets.contextdir}}' ${{inputs.opts}}
    find '${{targets.contextdir}}' -name '*.la' -exec rm {} +

cmake/configure:
  needs: {packages: [cmake, ninja]}
  inputs:
    output-dir: {default: output}
    opts: {}
  runs: |
    cmake -B '${{inputs.output-dir}}' -G Ninja -DCMAKE_BUILD_TYPE=Release \
      -DCMAKE_INSTALL_PREFIX=/usr -DCMAKE_INSTALL_LIBDIR=lib ${{inputs.opts}}

cmake/build:
  inputs:
    output-dir: {default: output}
    opts: {}
  runs: cmake --build '${{inputs.output-dir}}' ${{inputs.opts}}

cmake/install:
  inputs:
    output-dir: {default: output}
  runs: DESTDIR='${{targets.contextdir}}' cmake --install '${{inputs.output-dir}}'

meson/configure:
  needs: {packages: [meson]}
  inputs:
    output-dir: {default: output}
    opts: {}
  runs: meson setup --prefix=/usr --libdir=lib . '${{inputs.output-dir}}' ${{inputs.opts}}

meson/compile:
  inputs:
    output-dir: {default: output}
  runs: meson compile -C '${{inputs.output-dir}}'

meson/install:
  inputs:
    output-dir: {default: output}
  runs: DESTDIR='${{targets.contextdir}}' meson install -C '${{inputs.output-dir}}'

strip:
  needs: {packages: [binutils]}
  inputs:
    opts: {default: -g}
  runs: |
    find '${{targets.contextdir}}' -type f | while read -r file; do
      if [ "$(head -c 4 "$file" | tail -c 3)" = ELF ]; then strip ${{inputs.opts}} "$file"; fi
    done

# Moves the paths that a `find` expression selects into the subpackage, from `package` or else from
# the main package.
split/find:
  inputs:
    expression: {required: true}
    package: {}
    # Commands that run first.
    setup: {}
  runs: |
    package='${{inputs.package}}'
    ${{inputs.setup}}
    cd "${{targets.outdir}}/${package:-${{package.name}}}"
    if [ "$PWD" = '${{targets.contextdir}}' ]; then echo 'a package cannot be split from itself' >&2; exit 1; fi
    paths=$(find . \( ${{inputs.expression}} \) -prune -print)
    echo "$paths" | while read -r path; do
      [ -n "$path" ] || continue
      target="${{targets.contextdir}}/$path"
      mkdir -p "${target%/*}"
      if [ -d "$target" ]; then cp -a "$path/." "$target"; rm -r "$path"; else mv "$path" "$target"; fi
      rmdir -p "${path%/*}" 2>/dev/null || :
    done

split/dev:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: >-
      -type d -name include -o -name pkgconfig -o -path ./usr/lib/cmake -o -path ./usr/share/cmake
      -o -path ./usr/share/aclocal -o -path './usr/share/gir-[0-9]*' -o -path ./usr/share/vala/vapi
      -o -name '*.a' -o -path './usr/bin/*[-_]config' -o -type l -name '*.so' ! -path '*/lib/*/*'

split/static:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: "-name '*.a'"

split/manpages:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: -path ./usr/share/man -o -path ./usr/local/share/man -o -path ./usr/man

split/infodir:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: -path ./usr/share/info
  # The index lists the pages of all packages, so no package may own it.
  runs: rm -f '${{targets.contextdir}}/usr/share/info/dir'

split/alldocs:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: -path ./usr/share/doc -o -path ./usr/local/share/doc
  pipeline:
    - {uses: split/manpages, with: {package: "${{inputs.package}}"}}
    - {uses: split/infodir, with: {package: "${{inputs.package}}"}}

split/locales:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    expression: -path ./usr/share/locale

# `NAME-bin` is split from `NAME`, if the recipe makes such a package.
split/bin:
  inputs: {package: {}}
  uses: split/find
  with:
    package: ${{inputs.package}}
    setup: |
      name='${{context.name}}'
      if [ "${name%-bin}" != "$name" ] && [ -d "${{targets.outdir}}/${name%-bin}" ]; then : "${package:=${name%-bin}}"; fi
    expression: -path ./usr/bin -o -path ./usr/sbin -o -path ./bin -o -path ./sbin

split/lib:
  inputs:
    package: {}
    patterns: {}
    paths: {}
  uses: split/find
  with:
    package: ${{inputs.package}}
    setup: |
      set -f
      names=; for name in $(echo "${{inputs.patterns}}"); do names="$names -o -name lib$name.so.*"; done
      [ -n "$names" ] || names='-o -name *.so.*'
      places=; for path in lib usr/lib $(echo "${{inputs.paths}}"); do
        places="$places -o -path ./${path%/}/* ! -path ./${path%/}/*/*"
      done
    expression: \( ${names#*-o} \) \( ${places#*-o} \) ! -type d

split/debug:
  needs: {packages: [binutils]}
  inputs: {package: {}}
  runs: |
    package='${{inputs.package}}'
    cd "${{targets.outdir}}/${package:-${{package.name}}}"
    if [ "$PWD" = '${{targets.contextdir}}' ]; then echo 'a package cannot be split from itself' >&2; exit 1; fi
    find . -type f | sort | while read -r file; do
      # A second hard link to a file has its debug link already.
      readelf -h "$file" 2>/dev/null | grep -q 'Type: *\(DYN\|EXEC\)' || continue
      if readelf -S "$file" | grep -q gnu_debuglink; then continue; fi
      debug="${{targets.contextdir}}/usr/lib/debug/$file.debug"
      mkdir -p "${debug%/*}"
      objcopy --only-keep-debug "$file" "$debug"
      objcopy --strip-unneeded --add-gnu-debuglink="$debug" "$file" "$debug.stripped"
      cat "$debug.stripped" >"$file"
      rm "$debug.stripped"
    done
