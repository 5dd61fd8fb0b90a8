#!/bin/bash
# Installs harbor and Inspect, and assembles the image that they run: frameworks.sh DIRECTORY
set -euo pipefail
cd "$1"
command -v micromamba >/dev/null || { echo "error: harbor's Python comes from conda-forge; install micromamba" >&2 && exit 1; }
micromamba create -q -y -p "$PWD/conda" -c conda-forge python=3.13 pip
conda/bin/python -m pip -q install --root-user-action ignore 'harbor[e2b]==0.26.0' e2b==2.68.0 inspect-ai==0.3.299

# Busybox, with the GNU programs that the frameworks rely on.
mkdir -p toolbox/{etc,home,root,tmp,usr/bin}
cd toolbox
chmod 1777 tmp
ln -s usr/bin bin
cp /bin/busybox usr/bin/
for name in $(/bin/busybox --list); do [ -e "usr/bin/$name" ] || ln -s busybox "usr/bin/$name"; done
# Busybox's shell would prefer its own applets.
for name in bash dash install tar timeout; do
    cp --remove-destination "/usr/bin/$name" usr/bin/
    ldd "/usr/bin/$name" | grep -o '/[^ ]*' | xargs cp -L --parents -t .
done
ln -sf dash usr/bin/sh
echo root:x:0:0::/root:/bin/bash >etc/passwd
echo root:x:0: >etc/group
# Debian's busybox has no adduser. Inspect passes the name last.
install /dev/stdin usr/bin/adduser <<'END'
#!/bin/sh
for name; do :; done
[ "$name" = --help ] || echo "$name:x:$((1000 + $(wc -l </etc/passwd))):100::/:/bin/sh" >>/etc/passwd
END
