# shellcheck shell=dash
# The variables and functions that an APKBUILD may use, as APKBUILD(5) describes them.
# This runs inside the build's container, with `set -e`, and with $startdir and $CARCH set.

APKBUILD=$startdir/APKBUILD
srcdir=$startdir/src
pkgbasedir=$startdir/pkg
tmpdir=$startdir/tmp
SRCDEST=$startdir
export CARCH CBUILD_ARCH=$CARCH CTARGET_ARCH=$CARCH CLIBC=musl CTARGET_LIBC=musl
export CBUILD=$CARCH-alpine-linux-musl CHOST=$CARCH-alpine-linux-musl CTARGET=$CARCH-alpine-linux-musl
export CC=gcc CXX=g++ CFLAGS="-Os -fstack-clash-protection -Wformat -Werror=format-security"
export CXXFLAGS=$CFLAGS LDFLAGS=-Wl,--as-needed,-O1,--sort-common
export BUILDCC=$CC BUILDCXX=$CXX BUILDCFLAGS=$CFLAGS BUILDCXXFLAGS=$CXXFLAGS BUILDLDFLAGS=$LDFLAGS
JOBS=$(nproc)
export JOBS MAKEFLAGS=-j$JOBS CMAKE_BUILD_PARALLEL_LEVEL=$JOBS CMAKE_GENERATOR=Ninja
export GOFLAGS="-buildmode=pie -modcacherw -trimpath -buildvcs=false" PERL_MM_USE_DEFAULT=1

msg() { echo ">>> ${subpkgname:-$pkgname}: $*" >&2; }
msg2() { echo "    $*" >&2; }
warning() { msg "WARNING: $*"; }
error() { msg "ERROR: $*"; }
die() { error "$@"; exit 1; }

list_has() {
	local wanted=$1 item
	shift
	for item; do
		[ "$item" != "$wanted" ] || return 0
	done
	return 1
}
options_has() { list_has "$1" $options; }
# shellcheck disable=SC2046 # Each name is an argument.
subpackages_has() { list_has "$1" $(printf '%s\n' $subpackages | cut -d: -f1); }
# shellcheck disable=SC2046
subpackage_types_has() { list_has "$1" $(printf '%s\n' $subpackages | sed 's/:.*//; s/.*-//'); }
# shellcheck disable=SC2046
depends_has() { list_has "$1" $(_names $depends); }
# shellcheck disable=SC2046
makedepends_has() { list_has "$1" $(_names $makedepends); }
_names() { printf '%s\n' "$@" | sed 's/[<>=~].*//'; }
want_check() { ! options_has '!check'; }
cross_compiling() { false; }
is_function() { [ "$(command -v "$1")" = "$1" ]; }

arch_to_hostspec() {
	case $1 in
	x86) echo i586-alpine-linux-musl ;;
	armhf) echo armv6-alpine-linux-musleabihf ;;
	armv7) echo armv7-alpine-linux-musleabihf ;;
	ppc*) echo "powerpc${1#ppc}-alpine-linux-musl" ;;
	*) echo "$1-alpine-linux-musl" ;;
	esac
}

# Old copies of these two files do not know musl. abuild and automake have current ones.
update_config_sub() { _update_config config.sub; }
update_config_guess() { _update_config config.guess; }
_update_config() {
	local current
	for current in /usr/share/abuild/$1 /usr/share/automake-*/$1; do
		[ -f "$current" ] || continue
		find . -name "$1" -exec cp -f "$current" {} \;
		return
	done
	die "there is no current $1: add automake to makedepends"
}

# Prints the file name of an entry of $source: NAME::URL, URL or FILE.
filename_from_uri() {
	case $1 in
	*::*) echo "${1%%::*}" ;;
	*) echo "${1##*/}" ;;
	esac
}

unpack() { default_unpack; }
default_unpack() {
	local entry file reader
	for entry in $source; do
		file=$srcdir/$(filename_from_uri "$entry")
		case $file in
		*.tar) reader='cat' ;;
		*.tar.gz | *.tgz) reader='zcat' ;;
		*.tar.bz2) reader=bzcat ;;
		*.tar.xz) reader=xzcat ;;
		*.tar.lzma) reader=lzcat ;;
		*.tar.lz) reader="lzip -dc" ;;
		*.tar.zst) reader=zstdcat ;;
		*.zip)
			unzip -qn "$file" -d "$srcdir"
			continue
			;;
		*) continue ;;
		esac
		# A pipe would hide the failure of its first command.
		$reader "$file" >"$tmpdir/source.tar"
		tar -C "$srcdir" -xof "$tmpdir/source.tar"
		rm "$tmpdir/source.tar"
	done
}

prepare() { default_prepare; }
default_prepare() {
	local entry file reader
	for entry in $source; do
		file=$(filename_from_uri "$entry")
		case $file in
		*.patch) reader='cat' ;;
		*.patch.gz) reader='zcat' ;;
		*.patch.xz) reader=xzcat ;;
		*) continue ;;
		esac
		cd "$builddir" || die "set builddir to the directory that the patches are for"
		msg "$file"
		$reader "$srcdir/$file" >"$tmpdir/patch"
		patch ${patch_args:--p1} <"$tmpdir/patch" || die "$file does not apply"
	done
}

# Moves files from the main package to the subpackage. Fails if one of them is missing.
amove() {
	local pattern path status=0
	for pattern; do
		pattern=${pattern#/}
		for path in "$pkgdir"/${pattern%/}; do
			if [ ! -e "$path" ] && [ ! -L "$path" ]; then
				status=1
				continue
			fi
			path=./${path#"$pkgdir"/}
			mkdir -p "$subpkgdir/${path%/*}"
			mv "$pkgdir/$path" "$subpkgdir/${path%/*}/" || die "cannot move $path"
			# This stops at the first directory that still holds something.
			(cd "$pkgdir" && rmdir -p "${path%/*}" 2>/dev/null) || :
		done
	done
	return $status
}

# Moves the files that `find` selects in the main package, if there are any.
_amove_found() {
	local path
	(cd "$pkgdir" && find "$@" -prune -print 2>/dev/null) | while IFS= read -r path; do
		amove "$path" || :
	done
}

# Describes a subpackage that apk installs by itself when its package and $2 are installed.
_companion() {
	pkgdesc="$pkgdesc ($1)"
	install_if="$2 $3=$pkgver-r$pkgrel"
}

doc() { default_doc; }
default_doc() {
	depends=$depends_doc
	_companion documentation docs "$pkgname"
	amove usr/share/doc usr/share/man usr/share/info usr/share/html usr/share/sgml \
		usr/share/licenses usr/share/gtk-doc usr/share/ri usr/share/help || :
	rm -f "$subpkgdir"/usr/share/info/dir

	[ -d "$subpkgdir"/usr/share/man ] || return 0
	local page
	find "$subpkgdir"/usr/share/man ! -type d -name '*.[0-9n]*' ! -name '*.gz' ! -name '*.bz2' ! -name '*.xz' |
		while IFS= read -r page; do
			if [ -L "$page" ]; then
				ln -s "$(readlink "$page").gz" "$page.gz"
			else
				gzip -n -9 <"$page" >"$page.gz"
			fi
			rm "$page"
		done
}

dev() { default_dev; }
default_dev() {
	depends=$depends_dev
	pkgdesc="$pkgdesc (development files)"
	amove usr/lib/pkgconfig usr/share/pkgconfig usr/share/aclocal usr/share/gettext 'usr/bin/*-config' \
		usr/share/vala/vapi 'usr/share/gir-[0-9]*' 'usr/share/qt*/mkspecs' 'usr/lib/qt*/mkspecs' \
		usr/lib/cmake usr/share/cmake usr/lib/glade/modules usr/share/glade/catalogs || :
	_amove_found . -type d -name include
	_amove_found lib usr \( -name '*.[cho]' -o -name '*.prl' \)
	_amove_found lib usr/lib -maxdepth 1 -type l -name '*.so'
	subpackage_types_has static || _amove_found lib usr -name '*.a'
}

static() { default_static; }
default_static() {
	local headers=${subpkgname%-static}
	headers=${headers%-libs}-dev
	depends=$depends_static
	if [ -z "$depends" ] && subpackages_has "$headers"; then
		depends=$headers
	fi
	pkgdesc="$pkgdesc (static library)"
	_amove_found lib usr/lib -name '*.a'
}

libs() { default_libs; }
default_libs() {
	depends=$depends_libs
	pkgdesc="$pkgdesc (libraries)"
	amove 'lib/lib*.so.[0-9]*' 'usr/lib/lib*.so.[0-9]*' || :
}

dbg() { default_dbg; }
default_dbg() {
	depends=$depends_dbg
	pkgdesc="$pkgdesc (debug symbols)"
	local file symbols
	_programs "$pkgdir" | while IFS= read -r file; do
		symbols=$subpkgdir/usr/lib/debug${file#"$pkgdir"}.debug
		mkdir -p "${symbols%/*}"
		objcopy --only-keep-debug "$file" "$symbols"
		objcopy --add-gnu-debuglink="$symbols" "$file"
	done
}

openrc() { default_openrc; }
default_openrc() {
	depends=$depends_openrc
	_companion "OpenRC init scripts" openrc "${subpkgname%-openrc}"
	amove etc/init.d etc/conf.d etc/user/init.d etc/user/conf.d usr/libexec/rc || :
}

systemd() { default_systemd; }
default_systemd() {
	depends=$depends_systemd
	_companion "systemd files" systemd "${subpkgname%-systemd}"
	amove usr/lib/systemd || :
}

udev() { default_udev; }
default_udev() {
	depends=$depends_udev
	_companion "udev rules" udev "${subpkgname%-udev}"
	amove usr/lib/udev || :
}

nftrules() { default_nftrules; }
default_nftrules() {
	depends=
	_companion "nftables ruleset" nftables-rulesets "${subpkgname%-nftrules}"
	amove 'usr/share/nftables.avail/*.nft' || :
}

devhelp() { default_devhelp; }
default_devhelp() {
	depends=
	_companion "Devhelp books" devhelp "$pkgname"
	amove usr/share/devhelp
}

lang() { default_lang; }
default_lang() {
	depends=$depends_lang
	_companion translations lang "$pkgname"
	amove ${langdir:-usr/share/locale}
}

pyc() { default_pyc; }
default_pyc() {
	depends=
	_companion "Python bytecode" pyc "${subpkgname%-pyc}"
	_amove_found usr/lib -type d -name __pycache__
}

bashcomp() { default_bashcomp; }
default_bashcomp() {
	depends=
	_companion "Bash completions" bash-completion "${subpkgname%-bash-completion}"
	amove usr/share/bash-completion/completions
}

zshcomp() { default_zshcomp; }
default_zshcomp() {
	depends=
	_companion "Zsh completions" zsh "${subpkgname%-zsh-completion}"
	amove usr/share/zsh/site-functions
}

fishcomp() { default_fishcomp; }
default_fishcomp() {
	depends=
	_companion "Fish completions" fish "${subpkgname%-fish-completion}"
	amove usr/share/fish/vendor_completions.d usr/share/fish/completions || :
}

# Lists the programs and libraries below a directory.
_programs() {
	local file
	find "$1" -type f \( -perm -100 -o -name '*.so*' \) ! -path '*/usr/lib/debug/*' | while IFS= read -r file; do
		[ "$(head -c 4 "$file" | tr -d '\0')" != "$(printf '\177ELF')" ] || echo "$file"
	done
}

# The functions from here on are the steps that isopod runs, each in a shell of its own.

_load() {
	. "$APKBUILD"
	builddir=${builddir:-$srcdir/$pkgname-$pkgver}
	pkgdir=$pkgbasedir/$pkgname
	if subpackage_types_has dbg; then
		CFLAGS="$CFLAGS -g" CXXFLAGS="$CXXFLAGS -g"
	fi
}

# Writes the variables that the arguments name to the file `variables`, each as NAME=VALUE and a NUL.
_report() {
	local _name
	for _name; do
		eval "printf '%s=%s\\0' $_name \"\$$_name\""
	done >"$startdir/variables"
}

# Packages record owners by name, so any free number will do for these.
_add_accounts() {
	local name id=60000
	for name in $pkggroups $pkgusers; do
		id=$((id + 1))
		grep -q "^$name:" /etc/group || echo "$name:x:$id:" >>/etc/group
		if list_has "$name" $pkgusers && ! grep -q "^$name:" /etc/passwd; then
			echo "$name:x:$id:$id::/:/sbin/nologin" >>/etc/passwd
		fi
	done
	cat /etc/passwd >"$startdir/passwd"
	cat /etc/group >"$startdir/group"
}

# Runs the function $1 in the directory $2, by default $builddir, if that exists.
_run() {
	is_function "$1" || die "the APKBUILD has no function $1"
	mkdir -p "$tmpdir"
	[ ! -d "${2:-$builddir}" ] || cd "${2:-$builddir}" || exit
	"$1"
}

_run_if_defined() {
	if is_function "$1"; then _run "$1"; fi
}

_split() {
	subpkgname=$1
	subpkgdir=$pkgbasedir/$1
	provides=
	install_if=
	_run "$2" "$pkgdir"
	[ -d "$subpkgdir" ] || die "the function $2 has put no file into $subpkgname"
}

_drop_libtool_archives() {
	options_has libtool || find "$pkgbasedir" -type f -name '*.la' -exec rm {} +
}

_strip() {
	if options_has '!strip' || [ "$arch" = noarch ]; then return; fi
	local file
	_programs "$pkgbasedir" | while IFS= read -r file; do
		command -v strip >/dev/null || { warning "there is no strip: add binutils to makedepends"; break; }
		# Writing through the old file keeps its owner, mode and other names.
		strip -o "$tmpdir/stripped" "$file"
		cat "$tmpdir/stripped" >"$file"
	done
}
