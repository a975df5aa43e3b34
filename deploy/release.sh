#!/usr/bin/env bash
# Builds a release into dist/. deploy/README.md describes the files.
#
#   bash deploy/release.sh          archives, packages, images, lists of components, the chart, the clients and
#                                   SHA256SUMS
#   bash deploy/release.sh binary   only dist/lockstep, and dist/rootfs for the Dockerfile
#
# LOCKSTEP_TARGETS="linux/amd64 darwin/arm64" limits the systems. The script needs Go, and a checkout or a source
# archive. One commit and one version of Go give the same bytes on every machine. Only 'binary' reads GOOS, GOARCH
# and LOCKSTEP_VERSION, which replaces the version that the binary shows.
set -euo pipefail
cd "$(dirname "$0")/.."
umask 022

supported='linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 freebsd/amd64 windows/amd64'
image=ghcr.io/lockstep-kms/lockstep
version=$(sed -n 's/^const Number = "\(.*\)"$/\1/p' internal/version/version.go)

# These values replace the builder's own settings. An empty one would let 'go env -w' through.
export LC_ALL=C TZ=UTC CGO_ENABLED=0 GOFLAGS='-trimpath -buildvcs=false' GOWORK=off GOAMD64=v1 GOARM64=v8.0
export GOFIPS140=certified # The module with a certificate. FIPS mode stays off until GODEBUG=fips140=on.
unset GOEXPERIMENT
host=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
asked=${GOOS:-${host%/*}}/${GOARCH:-${host#*/}}
export GOOS=${host%/*} GOARCH=${host#*/}
ldflags='-s -w'

say() { echo "release: $*" >&2; }
fail() { say "$2" && exit "$1"; }

# identify sets commit and SOURCE_DATE_EPOCH, which is the date of every file.
identify() {
  if [ -e .git ]; then
    commit=$(git rev-parse HEAD)
    SOURCE_DATE_EPOCH=$(git log -1 --no-show-signature --format=%ct)
    if [ -n "$(git status --porcelain)" ]; then
      commit+=+modified
      say "the checkout has uncommitted changes, so the binary will say that it is modified"
    fi
  else
    commit=$(sed -n 's/^var stamp = "\([0-9a-f]*\)"$/\1/p' internal/version/stamp.go)
    SOURCE_DATE_EPOCH=$(sed -n 's|^// Time of the commit: \([0-9]*\)$|\1|p' internal/version/stamp.go)
    if [ -z "$commit" ]; then
      commit=unknown SOURCE_DATE_EPOCH=315532800 # 1980, the first date that a zip file can hold
      say "this is neither a checkout nor the output of 'git archive', so the commit is unknown"
    fi
  fi
  export SOURCE_DATE_EPOCH
}

# compile TARGET FILE. stamp.go differs between a checkout and a source archive, so the compiler gets another one.
compile() {
  say "compiling $version for $1"
  printf 'package version\n\nvar stamp = "%s"\n' "$commit" >"$work/stamp.go"
  printf '{"Replace": {"internal/version/stamp.go": "%s"}}' "$work/stamp.go" >"$work/overlay.json"
  GOOS=${1%/*} GOARCH=${1#*/} go build -o "$2" -overlay "$work/overlay.json" -ldflags "$ldflags" ./cmd/lockstep
}

# put DIR FILE... copies files without the modes that the checkout gave them.
put() { mkdir -p "$1" && install -m 0644 "${@:2}" "$1"; }

# licenses TARGET prints the licences and notices of everything that is linked into the binary.
licenses() {
  local module dir file
  echo "Go's standard library has the same licence as golang.org/x/sys."
  GOOS=${1%/*} GOARCH=${1#*/} go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}} {{.Dir}}{{end}}{{end}}' \
    ./cmd/lockstep | sort -u | while read -r module dir; do
    for file in "$dir"/{LICEN[CS]E,COPYING,NOTICE}*; do
      if [ -f "$file" ]; then printf '\n===== %s: %s\n\n' "$module" "${file##*/}" && cat "$file"; fi
    done
  done
}

# image_root BINARY DIR lays out the files of the image.
image_root() {
  mkdir -p "$2"/{var/backups/lockstep,var/lib/lockstep,var/log/lockstep,tmp}
  install -m 0755 "$1" "$2/lockstep"
}

# shared_files writes what is the same for all systems. The builder's variables must not become defaults in a man page.
shared_files() {
  local shell
  mkdir -p "$work/shared/completions"
  for shell in bash zsh fish; do
    env -i "$work/lockstep" completion "$shell" >"$work/shared/completions/lockstep.$shell"
  done
  env -i "$work/lockstep" man "$work/shared/man1"
  put "$work/shared/man1" deploy/package/age-plugin-lockstep.1
  put "$work/shared" LICENSE README.md CHANGELOG.md
  put "$work/shared/deploy" deploy/{config.yaml,tpm.conf,pkcs11.conf,*.service}
  install -m 0755 deploy/{unseal-pkcs11,archive-audit.sh} "$work/shared/deploy"
  put "$work/shared/deploy/prometheus" deploy/prometheus/{prometheus,lockstep.rules}.yml
  put "$work/shared/deploy/grafana" deploy/grafana/*.json
  put "$work/shared/deploy/balancers" deploy/balancers/*.{cfg,conf}
}

# packages DIR ARCH makes the deb and the rpm from the directory of an archive.
packages() {
  local from=$1 stage=$work/package-$2 unit rpm_arch=${2/amd64/x86_64}
  put "$stage" deploy/package/* CHANGELOG.md
  put "$stage/man1" "$from"/man1/*
  "$work/pack" gzip "$stage"/man1/* "$stage/CHANGELOG.md"
  ln -s "$from" "$stage/archive"
  for unit in deploy/*.service; do sed 's|/usr/local/bin/|/usr/bin/|g' "$unit" >"$stage/${unit##*/}"; done
  (
    cd "$stage"
    export VERSION=$version ARCH=$2
    "$work/nfpm" package --target "$out/lockstep_${version}_$2.deb"
    "$work/nfpm" package --target "$out/lockstep-$version-1.${rpm_arch/arm64/aarch64}.rpm"
  ) >/dev/null
}

# system TARGET makes all files of one system.
system() {
  local os=${1%/*} arch=${1#*/} name=lockstep_${version}_${1/\//_} binary
  cp -R "$work/shared" "$work/$name"
  binary=$work/$name/lockstep
  [ "$os" != windows ] || binary+=.exe
  if [ "$1" = "$host" ]; then cp "$work/lockstep" "$binary"; else compile "$1" "$binary"; fi
  say "packing $1"
  licenses "$1" >"$work/$name/THIRD-PARTY-LICENSES"
  "$work/pack" components "$binary" "$version" >"$out/$name.cdx.json"
  if [ "$os" = windows ]; then
    "$work/pack" zip "$work/$name" >"$out/$name.zip"
    return
  fi
  ln -s lockstep "$work/$name/age-plugin-lockstep"
  "$work/pack" tar "$work/$name" >"$out/$name.tar.gz"
  [ "$os" = linux ] || return 0
  packages "$work/$name" "$arch"
  image_root "$binary" "$work/root-$arch"
  put "$work/root-$arch/licenses" LICENSE "$work/$name/THIRD-PARTY-LICENSES"
  "$work/pack" image "$work/root-$arch" "$arch" "$image:$version" "$commit" >"$out/$name.image.tar"
}

release() {
  local targets target
  targets=$(tr -s ', ' '\n' <<<"${LOCKSTEP_TARGETS:-$supported}" | sort -u)
  for target in ${targets:-"$LOCKSTEP_TARGETS"}; do
    [[ " $supported " == *" $target "* ]] || fail 2 "LOCKSTEP_TARGETS has '$target'. The systems are: $supported"
  done
  say "compiling the tools"
  go build -C deploy/tools -ldflags=-s -o "$work/" ./pack github.com/goreleaser/nfpm/v2/cmd/nfpm
  compile "$host" "$work/lockstep"
  mkdir "$out"
  shared_files
  for target in $targets; do system "$target"; done
  "$work/pack" tar deploy/helm/lockstep >"$out/lockstep-$version.tgz"
  bash deploy/clients.sh "$work/pack" "$out"
  (cd "$out" && sha256sum lockstep* >SHA256SUMS)

  # Only now, so that a failed build leaves the last release whole.
  rm -f dist/SHA256SUMS* dist/lockstep[-_][0-9]* dist/lockstep[-_]kms-*
  mv "$out"/lockstep* "$out/SHA256SUMS" dist/
  say "wrote to dist/:"
  cut -d' ' -f3- dist/SHA256SUMS | sed 's/^/  /' >&2
}

binary() {
  local linux=linux/${asked#*/}
  if [ -n "${LOCKSTEP_VERSION:-}" ]; then version=$LOCKSTEP_VERSION ldflags+=" -X main.version=$LOCKSTEP_VERSION"; fi
  compile "$asked" dist/lockstep
  if [ "$asked" = "$linux" ]; then cp dist/lockstep "$work/lockstep"; else compile "$linux" "$work/lockstep"; fi
  image_root "$work/lockstep" dist/rootfs
  say "wrote dist/lockstep and dist/rootfs"
}

case $* in
'') what=release ;;
binary) what=binary ;;
*) fail 2 "usage: [LOCKSTEP_TARGETS=linux/amd64] bash deploy/release.sh [binary]" ;;
esac
work=$(mktemp -d)
out=$work/dist
trap 'rm -rf "$work"' EXIT
identify
mkdir -p dist
if [ "$what" = binary ]; then binary; else release; fi
