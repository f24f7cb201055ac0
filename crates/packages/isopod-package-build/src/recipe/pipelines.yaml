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
  runs: |
    mkdir -p '${{inputs.destination}}'
    cd '${{inputs.destination}}'
    reference='${{inputs.tag}}${{inputs.branch}}'
    expected='${{inputs.expected-commit}}'
    git init -q .
    git remote add origin '${{inputs.repository}}'
    git fetch -q --depth 1 origin "${reference:-${expected:-HEAD}}"
    git checkout -q FETCH_HEAD
    if [ -n "$expected" ] && [ "$(git rev-parse HEAD)" != "$expected" ]; then
      echo "checked out $(git rev-parse HEAD), expected $expected" >&2
      exit 1
    fi
    if [ '${{inputs.recurse-submodules}}' = true ]; then git submodule update --init --recursive; fi

patch:
  inputs:
    patches: {required: true}
    strip-components: {default: "1"}
  runs: |
    for file in $(echo '${{inputs.patches}}'); do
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
  runs: cmake --build '${{inputs.output-dir}}'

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

# Moves the paths of the main package that a `find` expression selects into the subpackage.
split/find:
  inputs:
    expression: {required: true}
  runs: |
    cd '${{targets.destdir}}'
    paths=$(find . \( ${{inputs.expression}} \) -prune -print)
    echo "$paths" | while read -r path; do
      [ -n "$path" ] || continue
      mkdir -p "${{targets.contextdir}}/${path%/*}"
      mv "$path" "${{targets.contextdir}}/$path"
      rmdir -p "${path%/*}" 2>/dev/null || :
    done

split/dev:
  uses: split/find
  with:
    expression: >-
      -path ./usr/include -o -name pkgconfig -o -path ./usr/lib/cmake -o -path ./usr/share/aclocal
      -o -name '*.a' -o -type l -name '*.so' -o -path './usr/bin/*-config'

split/static:
  uses: split/find
  with: {expression: "-name '*.a'"}

split/manpages:
  uses: split/find
  with: {expression: -path ./usr/share/man}

split/infodir:
  uses: split/find
  with: {expression: -path ./usr/share/info}

split/locales:
  uses: split/find
  with: {expression: -path ./usr/share/locale}

split/bin:
  uses: split/find
  with: {expression: -path ./usr/bin -o -path ./usr/sbin -o -path ./bin -o -path ./sbin}

split/lib:
  uses: split/find
  with: {expression: "-name '*.so.*'"}
