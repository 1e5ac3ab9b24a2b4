#!/usr/bin/env bash
# Makes a Debian package of a built program and prints its path. dpkg-deb is on every Debian host, while cargo-deb would have to
# be compiled first.
set -euo pipefail

usage() {
    cat << 'END'
Usage: deploy/debian/build.sh [PROGRAM [DIRECTORY]]

PROGRAM is target/release/quorun, and DIRECTORY target/assets, if they are not given. PACKAGE_VERSION sets another version than that of
the program. The notices of third parties need cargo, npm and python3.
END
}

[[ ${1-} != -* ]] || {
    usage
    exit
}
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
. deploy/lib/common.sh
program=${1:-target/release/quorun}
directory=${2:-target/assets}
parts=deploy/debian

[[ -x $program ]] || die "$program is missing; build it first: cargo build --release --locked -p quorun"
version=${PACKAGE_VERSION:-$("$program" --version | cut -d ' ' -f 2)}
# 1.0.0-rc.1 comes before 1.0.0
version=${version/-/\~}
architecture=$(dpkg --print-architecture)
glibc=$(needed_glibc "$program")
libraries=$(objdump -p "$program" | awk '$1 == "NEEDED" { print $2 }' | grep -vE '^(ld-linux.*|lib(c|m|dl|rt|pthread|gcc_s))\.so' || true)
[[ -z $libraries ]] || die "the package does not depend on the libraries of the program: $libraries"

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT
umask 022
chmod 755 "$root"
install -D "$program" "$root/usr/bin/quorun"
strip --strip-unneeded "$root/usr/bin/quorun"
install -D -m 644 -t "$root/usr/lib/systemd/system" "$parts/quorun.service"
install -d "$root/etc/default" "$root/etc/quorun" "$root/usr/share/quorun" "$root/DEBIAN"
install -m 644 "$parts/quorun.default" "$root/usr/share/quorun"
cp -R sandbox/image "$root/usr/share/quorun/sandbox"
install -D -m 644 LICENSE "$root/usr/share/doc/quorun/copyright"
# in this file, because slim systems drop all others of its directory
{ echo && deploy/notices.py; } >> "$root/usr/share/doc/quorun/copyright"
gzip -9n < CHANGELOG.md > "$root/usr/share/doc/quorun/changelog.gz"
install -d "$root"/usr/share/{bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}
"$program" completions bash > "$root/usr/share/bash-completion/completions/quorun"
"$program" completions zsh > "$root/usr/share/zsh/vendor-completions/_quorun"
"$program" completions fish > "$root/usr/share/fish/vendor_completions.d/quorun.fish"

install -t "$root/DEBIAN" "$parts"/{postinst,prerm,postrm}
cat > "$root/DEBIAN/control" << END
Package: quorun
Version: $version
Architecture: $architecture
Maintainer: Quorun maintainers <maintainers@quorun.invalid>
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f 1)
Depends: passwd, libc6 (>= $glibc), libgcc-s1, init-system-helpers (>= 1.54~)
Recommends: docker.io | docker-ce
Suggests: docker-compose-v2 | docker-compose-plugin | docker-compose
Section: net
Priority: optional
Description: $(sed -n 's/^description = "\(.*\)"/\1/p' node/quorun/Cargo.toml)
 Post a program to any node and get its output back. The nodes form one Raft
 group: an accepted job is finished, and its result kept, even if a node dies.
 Programs run in sandboxes, which are containers without network access.
END
mkdir -p "$directory"
# xz would take a minute to save a quarter
dpkg-deb --root-owner-group -Zgzip --build "$root" "$directory/quorun_${version}_$architecture.deb" > /dev/null
echo "$directory/quorun_${version}_$architecture.deb"
