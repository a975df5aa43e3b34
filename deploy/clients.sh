#!/usr/bin/env bash
# Packs the Python and JavaScript clients for deploy/release.sh: clients.sh PACK-PROGRAM OUTPUT-DIRECTORY
set -euo pipefail
cd "$(dirname "$0")/.."
pack=$1 out=$2
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

put() { mkdir -p "$1" && install -m 0644 "${@:2}" "$1"; }

# setting NAME prints a value of pyproject.toml: a text, or the only element of a list.
setting() { sed -n "s/^$1 = \\[\\{0,1\\}\"\\(.*\\)\"\\]\\{0,1\\}\$/\\1/p" sdk/python/pyproject.toml; }

put "$work/package" LICENSE sdk/javascript/{README.md,package.json,client.js,*.cjs,types.d.*}
"$pack" tar "$work/package" >"$out/lockstep-kms-$(setting version).tgz"

version=$(setting version | sed 's/-dev$/.dev0/; s/-rc\.\{0,1\}/rc/') # as PEP 440 spells it
info=$work/wheel/lockstep_kms-$version.dist-info
put "$work/wheel/lockstep_kms" sdk/python/lockstep_kms/{*.py,py.typed}
put "$info" LICENSE
cat - sdk/python/README.md >"$info/METADATA" <<END
Metadata-Version: 2.1
Name: $(setting name)
Version: $version
Summary: $(setting description)
License: Apache-2.0
Requires-Python: $(setting requires-python)
Provides-Extra: envelope
Requires-Dist: $(setting envelope); extra == "envelope"
Description-Content-Type: text/markdown

END
printf '%s\n' 'Wheel-Version: 1.0' 'Generator: pack' 'Root-Is-Purelib: true' 'Tag: py3-none-any' >"$info/WHEEL"
"$pack" wheel "$work/wheel" "${info##*/}" >"$out/lockstep_kms-$version-py3-none-any.whl"
