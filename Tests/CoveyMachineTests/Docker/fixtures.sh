#!/bin/bash
# Downloads what the long tests need: fixtures.sh DIRECTORY
set -euo pipefail
cd "$1"
# shellcheck disable=SC2016 # apt expands the format itself.
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Created-By: Packages' 'Label: Debian' | sed -n 1p)
bootstrap() {
    unshare --mount --propagation private --pid --fork --kill-child --mount-proc \
        mmdebstrap --quiet --mode=root --dpkgopt=force-unsafe-io --keyring=/usr/share/keyrings/debian-archive-keyring.gpg \
        --variant="$2" --include="$4" "$3" "$1" "deb $mirror $3 main"
}
# The tests' daemon has no route to a mirror, so it cannot create the builder's image itself.
bootstrap builder minbase trixie docker.io,docker-cli,docker-buildx
bootstrap python extract bookworm python3,python3-psycopg2,dash
rm -r python/usr/share python/var
bootstrap sshd minbase bookworm openssh-server
command -v micromamba >/dev/null || { echo "error: Compose 5 comes from conda-forge; install micromamba" >&2 && exit 1; }
micromamba create -q -y -p "$PWD/conda" -c conda-forge 'docker-cli>=29' 'docker-compose>=5'
python3 -m venv venv
venv/bin/pip -q install docker==7.2.0 pytest pytest-timeout paramiko 'testcontainers==4.15.*' redis pg8000
# The tutorials run `pip install`, which this image answers from a local directory.
cp -al python python-pip
rm -f python-pip/usr/lib/python3*/EXTERNALLY-MANAGED
venv/bin/pip -q install --target python-pip/usr/lib/python3/dist-packages pip
venv/bin/pip -q download --dest python-pip/wheels --only-binary :all: --python-version 3.11 psycopg2-binary
printf '#!/bin/sh\nPIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels exec python3 -m pip "$@"\n' | install /dev/stdin python-pip/usr/bin/pip
# Werkzeug 3.1's patterns match nothing in watchdog 7.
cp -al python python-web
venv/bin/pip -q install --target python-web/usr/lib/python3/dist-packages --only-binary :all: --python-version 3.11 \
    flask 'watchdog<7' uvicorn watchfiles
# Later releases come without their tests.
venv/bin/pip -q download --no-deps --no-binary docker docker==7.0.0
mkdir docker-py
tar -xf docker-7.0.0.tar.gz -C docker-py --strip-components 1 docker-7.0.0/tests
