#!/bin/bash
# Makes layers in three versions, as DIR/NAME/1.tar to 3.tar, beside lists of what is in them. It keeps those that are there.
# It needs Debian 12, npm and python3.
set -euo pipefail
here=$(cd "$(dirname "$0")" && pwd)
mkdir -p "${1:?usage: layers.sh DIR}" && cd "$1"

# pack NAME VERSION [FLAG] packs the directory "files". All times become those of the month, unless the flag is --clamp-mtime.
pack() {
  tar -C files --sort=name --owner=0 --group=0 --mtime=@$((1800000000 - (3 - $2) * 30 * 86400)) "${@:3}" -cf "$1/part" .
  mv "$1/part" "$1/$2.tar"
  rm -rf files
}

# halfway NAME writes 2.txt. The archive has two versions of a package, so every other changed package is new in the second month.
halfway() { paste "$1/1.txt" "$1/3.txt" | awk '{print ($1 != $2 && changed++ % 2 == 0) ? $2 : $1}' >"$1/2.txt"; }

# unpack LIST unpacks Debian's packages into the directory "files".
unpack() {
  local package version
  rm -rf files && mkdir files
  while IFS='=' read -r package version; do
    dpkg-deb -x debian/debs/"${package}_${version/:/%3a}"_*.deb files
  done <"$1"
  rm -rf files/usr/share/{doc,man,info,locale}
}

[ -e debian/new/3-python.tar ] || "$here/debian-layers.sh" debian
for layer in 1-base 2-install 3-python; do
  name=${layer#*-}
  [ ! -e "$name/2.tar" ] || continue
  mkdir -p "$name"
  for kind in txt tar; do
    ln -f "debian/old/$layer.$kind" "$name/1.$kind"
    ln -f "debian/new/$layer.$kind" "$name/3.$kind"
  done
  halfway "$name"
  unpack "$name/2.txt"
  if [ "$name" = python ]; then pack "$name" 2 --mtime=@1796000000; else pack "$name" 2 --clamp-mtime; fi # not the times of 1 or 3
done

# A jar as Spring Boot builds it: the libraries are stored in it without compression.
if [ ! -e java/3.tar ]; then
  mkdir -p java
  for side in 1:2 3:1; do
    for package in libtomcat10-embed-java libspring-{core,beans,context,aop,web,web-servlet,jdbc,transaction,expression}-java \
      libjackson2-{core,databind,annotations}-java libpostgresql-jdbc-java libnetty-java libguava-java libcommons-lang3-java \
      liblogback-java libslf4j-java libyaml-snake-java libbyte-buddy-java libbcprov-java libhibernate3-java; do
      echo "$package=$(apt-cache madison "$package" | awk '/Packages$/ {print $3}' | sort -uV | tail -"${side#*:}" | head -1)"
    done >"java/${side%:*}.txt"
  done
  (cd debian/debs && sort -u ../../java/[13].txt | xargs apt-get download -qq)
  halfway java
  for version in 1 2 3; do
    unpack "java/$version.txt"
    python3 - <<'END'
import pathlib, shutil, zipfile
jars = sorted(p for p in pathlib.Path("files/usr").rglob("*.jar") if not p.is_symlink())
with zipfile.ZipFile("files/app.jar", "w") as app:
    for jar in jars:
        app.writestr(zipfile.ZipInfo("BOOT-INF/lib/" + jar.name), jar.read_bytes())
shutil.rmtree("files/usr")
END
    pack java "$version"
  done
fi

mkdir -p node go
for version in 1 2 3; do
  if [ ! -e "node/$version.tar" ]; then
    rm -rf files && mkdir files
    npm install --prefix files --before "2026-0$((version + 5))-01" --ignore-scripts --no-audit --no-fund --loglevel error \
      express fastify pg mongoose ioredis axios lodash zod pino jsonwebtoken typescript@6 @aws-sdk/client-s3
    npm ls --prefix files --all --parseable --long | sed 's/.*://' | sort -u >"node/$version.txt"
    pack node "$version"
  fi
  if [ ! -e "go/$version.tar" ]; then # esbuild is a Go program, and its makers publish it there
    rm -rf files && mkdir files
    echo "@esbuild/linux-x64@0.25.$((version + 8))" >"go/$version.txt"
    tar -C files -xf "go/$(npm pack --loglevel error --pack-destination go "$(cat "go/$version.txt")")"
    pack go "$version"
  fi
done
