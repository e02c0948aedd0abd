#!/bin/bash
# Fills the directory $1 with mirrors of the sites of Node.js, Go and PyPI. It has conda-forge's
# builds of Node.js and Python's packages, and the host's Go. $1/host/bin has the generators' runtimes, and
# $1/postgres.tar the files for an image of PostgreSQL.
set -euo pipefail
mkdir -p "$1" && cd "$1"
stamp=$(cksum <"$0")
[ "$(cat complete 2>/dev/null)" != "$stamp" ] || exit 0
rm -rf host runtime rootfs node go pypi
mkdir -p node go/tags/info pypi

micromamba create -qy -p "$PWD/runtime" --relocate-prefix /opt/node -c conda-forge nodejs=24
version=$(runtime/bin/node --version)
mkdir "node/$version"
tar -c --exclude '*.a' --exclude runtime/include --exclude runtime/share --transform "s/^runtime/node-$version-linux-x64/" runtime |
	gzip -1 >"node/$version/node-$version-linux-x64.tar.gz"
(cd "node/$version" && sha256sum node-* >SHASUMS256.txt)
echo "[{\"version\": \"$version\", \"date\": \"2026-01-01\", \"files\": [\"linux-x64\"]}]" >node/index.json

version=$(go env GOVERSION)
tar -c -C "$(go env GOROOT)" --exclude ./test --exclude ./src/cmd --exclude testdata --transform 's/^\./go/' . | gzip -1 >"go/$version.linux-amd64.tar.gz"
sha256sum <"go/$version.linux-amd64.tar.gz" | head -c 64 >"go/$version.linux-amd64.tar.gz.sha256"
printf '%040d\trefs/tags/%s\n' 1 "$version" >go/tags/info/refs # git's dumb HTTP protocol

micromamba create -qy -p "$PWD/host" -c conda-forge nodejs=24 python=3.13 django flask fastapi-core uvicorn mkdocs psycopg pymysql redis-py
cd host/lib/python3.13/site-packages
for info in *.dist-info; do
	name=$(tr 'A-Z_.' 'a-z--' <<<"${info%%-*}")
	mkdir "$1/pypi/$name"
	rm -f "$info/direct_url.json"
	{ cut -d, -f1 "$info/RECORD" | grep -v -e '^\.\./' -e '\.pyc$' -e direct_url; } |
		"$1/host/bin/python" -c 'import os, sys, zipfile
with zipfile.ZipFile(sys.argv[1], "w") as wheel:
    for name in filter(os.path.isfile, sys.stdin.read().splitlines()):
        wheel.write(name)' "$1/pypi/$name/${info%.dist-info}-py3-none-any.whl"
done

cd "$1"
micromamba create -qy -p "$PWD/rootfs/opt" --relocate-prefix /opt -c conda-forge postgresql=17
mapfile -t libraries < <(ldd rootfs/opt/bin/{postgres,psql,initdb} | grep -o '\s/\S*' | xargs realpath -s | sort -u)
tar -chPf postgres.tar --transform "s,^$PWD/rootfs,,;s,^/,," "${libraries[@]}" \
	"$PWD"/rootfs/opt/{bin/{postgres,psql,initdb},lib/{plpgsql,dict_snowball}.so,share/{*.*,extension/plpgsql*,timezonesets,tsearch_data,zoneinfo/UTC}}
echo "$stamp" >complete
