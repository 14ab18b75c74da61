#!/bin/bash
# Makes the layers of a Python service on Debian 12 in two versions, as DIR/old/*.tar and DIR/new/*.tar: from the last two versions of
# each package that apt knows. All files of the last layer have a new time, as after pip install.
set -euo pipefail
mkdir -p "${1:?usage: debian-layers.sh DIR}"/{debs,old,new} && cd "$1"

layer() { # NAME PACKAGE...
  local name=$1 back=2 side package version changed
  shift
  apt-cache madison "$@" >versions.txt
  for side in old new; do
    for package; do
      echo "$package=$(awk -v p="$package" '$1 == p && /Packages$/ {print $3}' versions.txt | sort -uV | tail -$back | head -1)"
    done >"$side/$name.txt"
    (cd debs && xargs apt-get download -qq <"../$side/$name.txt")
    mkdir files
    while IFS='=' read -r package version; do
      dpkg-deb -x debs/"${package}_${version/:/%3a}"_*.deb files
    done <"$side/$name.txt"
    rm -rf files/usr/share/{doc,man,info,locale} # as in Debian's slim images
    local times=(--mtime=@$((1800000000 - back * 30 * 86400)))
    [ "$name" = 3-python ] || times+=(--clamp-mtime)
    tar -C files --sort=name --owner=0 --group=0 "${times[@]}" -cf "$side/$name.tar" .
    rm -rf files
    back=1
  done
  changed=$(grep -cvxFf "old/$name.txt" "new/$name.txt" || true)
  echo "$name: $changed of $# packages changed"
}

layer 1-base adduser apt base-files base-passwd bash bsdutils coreutils dash debconf debian-archive-keyring debianutils diffutils dpkg \
  e2fsprogs findutils gcc-12-base gpgv grep gzip hostname init-system-helpers libacl1 libapt-pkg6.0 libattr1 libaudit1 libblkid1 libbz2-1.0 \
  libc-bin libc6 libcap-ng0 libcap2 libcom-err2 libcrypt1 libdb5.3 libdebconfclient0 libext2fs2 libffi8 libgcc-s1 libgcrypt20 libgmp10 \
  libgnutls30 libgpg-error0 libhogweed6 libidn2-0 liblz4-1 liblzma5 libmd0 libmount1 libnettle8 libp11-kit0 libpam-modules \
  libpam-modules-bin libpam-runtime libpam0g libpcre2-8-0 libseccomp2 libselinux1 libsemanage2 libsepol2 libsmartcols1 libss2 libstdc++6 \
  libsystemd0 libtasn1-6 libtinfo6 libudev1 libunistring2 libuuid1 libxxhash0 libzstd1 login logsave mawk mount ncurses-base ncurses-bin \
  passwd perl-base sed sysvinit-utils tar tzdata util-linux util-linux-extra zlib1g
layer 2-install python3.11-minimal libpython3.11-minimal libpython3.11-stdlib gcc-12 cpp-12 g++-12 libgcc-12-dev libstdc++-12-dev \
  binutils-x86-64-linux-gnu libbinutils libc6-dev linux-libc-dev make git curl libcurl4 libpq5 libsqlite3-0 libexpat1 ca-certificates \
  libicu72 libxml2
layer 3-python python3-numpy python3-scipy python3-pandas python3-pandas-lib python3-matplotlib python3-sklearn python3-sklearn-lib \
  python3-django python3-sqlalchemy python3-psycopg2 python3-requests python3-urllib3 python3-botocore python3-boto3 python3-yaml \
  python3-jinja2 python3-markupsafe python3-dateutil python3-tz python3-six python3-idna python3-certifi python3-click python3-gunicorn
