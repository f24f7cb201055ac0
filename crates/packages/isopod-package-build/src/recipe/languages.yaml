
# The pipelines for languages, with the inputs that melange's have. They continue pipelines.yaml.
go/build:
  needs: {packages: ["${{inputs.go-package}}", build-base, busybox, ca-certificates-bundle]}
  inputs:
    packages: {required: true}
    output: {required: true}
    go-package: {default: go}
    modroot: {default: .}
    prefix: {default: usr}
    install-dir: {default: bin}
    tags: {}
    toolchaintags: {default: "netgo,osusergo"}
    ldflags: {}
    strip: {default: -w}
    buildmode: {default: default}
    experiments: {}
    amd64: {default: v2}
    arm64: {default: v8.0}
    extra-args: {}
    deps: {}
    tidy: {default: "false"}
    vendor: {default: "false"}
    ignore-untracked-files: {default: "true"}
  runs: |
    cd "${{inputs.modroot}}"
    export GOMODCACHE=/var/cache/gomod GOEXPERIMENT="${{inputs.experiments}}"
    export GOAMD64="${{inputs.amd64}}" GOARM64="${{inputs.arm64}}"
    if [ "${{inputs.ignore-untracked-files}}" = true ]; then
      # Otherwise Go stamps the program as built from a modified checkout.
      echo '*' >/tmp/git-ignore
      export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=core.excludesFile GIT_CONFIG_VALUE_0=/tmp/git-ignore
    fi
    modules="${{inputs.deps}}"
    [ -z "$modules" ] || go get $modules
    if [ -n "$modules" ] || [ "${{inputs.tidy}}" = true ]; then go mod tidy; fi
    if [ -n "$modules" ] && [ "${{inputs.vendor}}" = true ]; then go mod vendor; fi
    set -- -trimpath -buildmode "${{inputs.buildmode}}" -tags "${{inputs.toolchaintags}},${{inputs.tags}}"
    set -- "$@" -ldflags "${{inputs.strip}} ${{inputs.ldflags}}" ${{inputs.extra-args}}
    go build -o "${{targets.contextdir}}/${{inputs.prefix}}/${{inputs.install-dir}}/${{inputs.output}}" \
      "$@" ${{inputs.packages}}

# The recipe's environment supplies Go.
go/build/v2:
  needs: {packages: [busybox, ca-certificates-bundle]}
  inputs:
    packages: {default: .}
    output: {}
    modroot: {default: .}
    prefix: {default: usr}
    install-dir: {default: bin}
    tags: {}
    toolchaintags: {default: "netgo,osusergo"}
    ldflags: {}
    strip: {default: -w}
    buildmode: {default: default}
    experiments: {}
    amd64: {default: v2}
    arm64: {default: v8.0}
    extra-args: {}
    # Go uses a vendor directory by itself, and this version changes no dependencies.
    vendor: {default: "false"}
    ignore-untracked-files: {default: "true"}
  pipeline:
    - runs: |
        cd "${{inputs.modroot}}"
        export GOMODCACHE=/var/cache/gomod GOEXPERIMENT="${{inputs.experiments}}"
        export GOAMD64="${{inputs.amd64}}" GOARM64="${{inputs.arm64}}"
        if [ "${{inputs.ignore-untracked-files}}" = true ]; then
          echo '*' >/tmp/git-ignore
          export GIT_CONFIG_COUNT=1 GIT_CONFIG_KEY_0=core.excludesFile GIT_CONFIG_VALUE_0=/tmp/git-ignore
        fi
        set -- -trimpath -buildmode "${{inputs.buildmode}}" -tags "${{inputs.toolchaintags}},${{inputs.tags}}"
        set -- "$@" -ldflags "${{inputs.strip}} ${{inputs.ldflags}}" ${{inputs.extra-args}}
        go build -o "${{targets.contextdir}}/${{inputs.prefix}}/${{inputs.install-dir}}/${{inputs.output}}" \
          "$@" ${{inputs.packages}}
    - uses: strip

go/install:
  needs: {packages: ["${{inputs.go-package}}", build-base, busybox, ca-certificates-bundle, git]}
  inputs:
    package: {required: true}
    version: {}
    go-package: {default: go}
    prefix: {default: usr}
    install-dir: {default: bin}
    tags: {}
    toolchaintags: {default: "netgo,osusergo"}
    ldflags: {}
    strip: {default: -w}
    experiments: {}
    amd64: {default: v2}
    arm64: {default: v8.0}
  runs: |
    export GOBIN="${{targets.contextdir}}/${{inputs.prefix}}/${{inputs.install-dir}}"
    export GOAMD64="${{inputs.amd64}}" GOARM64="${{inputs.arm64}}" GOEXPERIMENT="${{inputs.experiments}}"
    version="${{inputs.version}}"
    go install -trimpath -tags "${{inputs.toolchaintags}},${{inputs.tags}}" \
      -ldflags "${{inputs.strip}} ${{inputs.ldflags}}" "${{inputs.package}}${version:+@$version}"

cargo/build:
  needs: {packages: [build-base, busybox, cargo-auditable, rust]}
  inputs:
    output: {}
    opts: {default: --release}
    modroot: {default: .}
    rustflags: {}
    prefix: {default: usr}
    install-dir: {default: bin}
    output-dir: {default: target/release}
    jobs: {}
  runs: |
    cd "${{inputs.modroot}}"
    export RUSTFLAGS="${{inputs.rustflags}}"
    jobs="${{inputs.jobs}}"
    cargo auditable build --target-dir target ${jobs:+--jobs "$jobs"} ${{inputs.opts}}
    destination="${{targets.contextdir}}/${{inputs.prefix}}/${{inputs.install-dir}}"
    mkdir -p "$destination"
    if [ -n "${{inputs.output}}" ]; then
      install -m 755 "${{inputs.output-dir}}/${{inputs.output}}" "$destination"
    else
      find "${{inputs.output-dir}}" -maxdepth 1 -type f -perm -100 -exec install -m 755 {} "$destination" \;
    fi

python/build:
  needs: {packages: [busybox, python3]}
  runs: python3 setup.py build

python/install:
  needs: {packages: [busybox, python3]}
  runs: python3 setup.py install --prefix=/usr --root='${{targets.contextdir}}'

python/build-wheel:
  needs: {packages: [busybox, py3-build, py3-installer, python3]}
  runs: |
    python3 -m build
    python3 -m installer --no-compile-bytecode --destdir '${{targets.contextdir}}' dist/*.whl

perl/make:
  needs: {packages: [busybox, perl]}
  runs: |
    export CFLAGS="$CFLAGS $(perl -MConfig -e 'print $Config{ccflags}')" PERL_MM_USE_DEFAULT=1
    perl -I. Makefile.PL INSTALLDIRS=vendor

perl/cleanup:
  runs: find '${{targets.contextdir}}' -type f \( -name .packlist -o -name perllocal.pod \) -exec rm {} +

ruby/build:
  needs: {packages: [busybox, ca-certificates-bundle]}
  inputs:
    gem: {required: true}
    dir: {default: .}
    output: {}
    opts: {}
  runs: |
    cd "${{inputs.dir}}"
    output="${{inputs.output}}"
    # Only the gem's author has the key that this line names.
    sed -i /signing_key/d "${{inputs.gem}}.gemspec"
    gem build "${{inputs.gem}}.gemspec" ${output:+--output "$output"} ${{inputs.opts}}

ruby/install:
  needs: {packages: [busybox, ca-certificates-bundle]}
  inputs:
    version: {required: true}
    gem: {}
    gem-file: {}
    dir: {default: .}
    opts: {}
  runs: |
    cd "${{inputs.dir}}"
    file="${{inputs.gem-file}}"
    [ -z "${{inputs.gem}}" ] || file="${{inputs.gem}}-${{inputs.version}}.gem"
    gem install --local --ignore-dependencies --no-document --version "${{inputs.version}}" \
      --install-dir "${{targets.contextdir}}$(ruby -e 'print Gem.default_dir')" \
      --bindir '${{targets.contextdir}}/usr/bin' "${file:?give gem or gem-file}" ${{inputs.opts}}

ruby/clean:
  runs: |
    gems="${{targets.contextdir}}$(ruby -e 'print Gem.default_dir')"
    rm -rf "$gems/cache" "$gems/build_info"
    [ ! -d "$gems" ] || find "$gems" \( -name mkmf.log -o -name gem_make.out \) -exec rm {} +

pecl/phpize:
  needs: {packages: [autoconf, busybox]}
  inputs:
    php-config: {default: php-config}
    prefix: {default: /usr}
  runs: phpize && ./configure --with-php-config="${{inputs.php-config}}" --prefix="${{inputs.prefix}}"

pecl/install:
  needs: {packages: [automake, busybox]}
  inputs:
    extension: {required: true}
  runs: |
    make install INSTALL_ROOT='${{targets.contextdir}}'
    settings='${{targets.contextdir}}/etc/php/conf.d'
    mkdir -p "$settings"
    echo "extension=${{inputs.extension}}.so" >"$settings/${{inputs.extension}}.ini"

R/build:
  needs: {packages: [R, R-dev, R-doc, busybox]}
  inputs:
    # These two only describe the source in `path`.
    package: {required: true}
    version: {required: true}
    path: {default: .}
  runs: |
    library='${{targets.contextdir}}/usr/lib/R/library'
    mkdir -p "$library"
    R CMD INSTALL --library="$library" "${{inputs.path}}"

npm/install:
  needs: {packages: [busybox, nodejs, npm]}
  inputs:
    package: {required: true}
    version: {required: true}
    prefix: {default: "${{targets.contextdir}}/usr"}
  runs: npm install --global --prefix "${{inputs.prefix}}" "${{inputs.package}}@${{inputs.version}}"
