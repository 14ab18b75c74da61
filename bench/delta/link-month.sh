#!/bin/bash
# Makes the layers of a site's month, as DIR/NAME/WEEK.tar for the weeks 0 to 4. It keeps those that are there. It needs Debian 12 and npm.
#
# Debian's archive has two versions of a package at most. So each package starts with the older one, and every week a quarter of those
# that have two are updated. npm's packages are the ones that were current on five Saturdays.
set -euo pipefail
mkdir -p "${1:?usage: link-month.sh DIR}"/debs && cd "$1"

# pack NAME WEEK [FLAG] packs the directory "files". All times become those of the week, unless the flag is --clamp-mtime.
pack() {
  tar -C files --sort=name --owner=0 --group=0 --mtime=@$((1800000000 + $2 * 7 * 86400)) "${@:3}" -cf "$1/part" .
  mv "$1/part" "$1/$2.tar"
}

debian() { # NAME PACKAGE...
  local name=$1 week package version
  shift
  [ ! -e "$name/4.tar" ] || return 0
  rm -rf files && mkdir -p "$name" files
  apt-cache madison "$@" >versions.txt
  for package; do
    echo "$package" "$(awk -v p="$package" '$1 == p && /Packages$/ {print $3}' versions.txt | sort -uV | tail -2 | xargs)"
  done | awk '{print 0, $1, $2} NF == 3 {print 1 + changed++ % 4, $1, $3}' >"$name/updates.txt"
  (cd debs && awk '{print $2 "=" $3}' "../$name/updates.txt" | xargs apt-get download -qq)
  for week in 0 1 2 3 4; do
    while read -r _ package version; do
      dpkg-deb -x debs/"${package}_${version/:/%3a}"_*.deb files
    done < <(grep "^$week " "$name/updates.txt")
    rm -rf files/usr/share/{doc,man,info,locale} # as in Debian's slim images
    date -u -d "@$((1800000000 + week * 7 * 86400))" >files/built # as a package manager's log changes with each build
    pack "$name" "$week" --clamp-mtime
  done
}

node() { # NAME PACKAGE...
  local name=$1 week
  shift
  mkdir -p "$name"
  for week in 0 1 2 3 4; do
    [ ! -e "$name/$week.tar" ] || continue
    rm -rf files && mkdir files
    npm install --prefix files --before "$(date -u -d "2026-07-04 +$week weeks" +%F)" --ignore-scripts --no-audit --no-fund --loglevel error "$@"
    pack "$name" "$week"
  done
}

core=(base-files base-passwd bash coreutils dash grep gzip libacl1 libattr1 libbz2-1.0 libc-bin libc6 libcap2 libcrypt1 libgcc-s1 libgmp10
  liblzma5 libpcre2-8-0 libselinux1 libstdc++6 libtinfo6 libzstd1 sed tar tzdata zlib1g)
debian full "${core[@]}" adduser apt bsdutils debconf debian-archive-keyring debianutils diffutils dpkg e2fsprogs findutils gpgv hostname \
  libapt-pkg6.0 libaudit1 libblkid1 libdb5.3 libext2fs2 libffi8 libgcrypt20 libgnutls30 libhogweed6 libidn2-0 libmount1 libnettle8 libp11-kit0 \
  libpam-modules libpam0g libseccomp2 libsemanage2 libsepol2 libsystemd0 libtasn1-6 libudev1 libunistring2 login mawk mount passwd perl-base \
  util-linux
debian minimal "${core[@]}" ca-certificates libssl3 openssl
debian nginx nginx nginx-common libssl3
debian redis redis-server redis-tools libjemalloc2
debian psql postgresql-client-15 libpq5
debian python python3.11-minimal libpython3.11-minimal libpython3.11-stdlib libexpat1 libsqlite3-0
debian git git libcurl3-gnutls libexpat1
debian curl curl libcurl4 libnghttp2-14
node api express pino jsonwebtoken zod
node worker ioredis axios lodash
node shop fastify pg mongoose
node chat koa ws
rm -rf files
