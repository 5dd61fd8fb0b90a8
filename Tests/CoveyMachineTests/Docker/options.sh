#!/bin/bash
# As cli.sh, for sharing and the less common options: options.sh DIRECTORY, which is on the engine's host.
# shellcheck disable=SC2016 # The containers expand them.
# shellcheck source=Tests/CoveyMachineTests/Docker/transcript.sh
. "$(dirname "$0")/transcript.sh"
bind=$1

t network create net
t run -d --init --name web --network net --ipc shareable -v data:/d -v "$bind:/b" busybox sh -c \
    'echo hello >/d/index.html; echo shm >/dev/shm/note; exec httpd -f -h /d' | sed "s|$bind|BIND|"
t exec web sh -c 'until nc 127.0.0.1 80 </dev/null 2>&-; do sleep 1; done'
t run --rm --volumes-from web busybox sh -c 'cat /d/index.html; echo bind >/b/note'
t run --rm --volumes-from web:ro busybox sh -c 'cat /b/note; touch /d/x /b/x'
t run --rm --network container:web --ipc container:web --pid container:web busybox sh -c \
    'cat /dev/shm/note; pidof httpd | wc -w; wget -qO- http://127.0.0.1/'
ID=$(docker ps -qf name=web) t run --rm -e ID --network net busybox sh -c \
    'wget -qO- http://web.net/ http://$ID/; nslookup -type=a web. 127.0.0.11 | grep -c ^Name'

t run -d --init --name late busybox sleep 900
t network connect --alias second net late
t exec late wget -qO- http://web/
t exec web sh -c 'ping -c 1 second >/dev/null'
t network disconnect net late
t exec late ls /sys/class/net
code network disconnect net late
t network connect --alias second net late
code network connect net late
t pause late
code network connect net late
t unpause late
t stop late
t network connect --alias third net late
t start late
t exec web sh -c 'ping -c 1 second >/dev/null'
t inspect -f '{{range .NetworkSettings.Networks.net.Aliases}}{{if eq . "second" "third"}}{{.}}{{end}}{{end}}' late
t rm -f late
t create --name late --network net --network-alias second busybox true
t network connect --alias third net late
t inspect -f '{{range .NetworkSettings.Networks.net.Aliases}}{{if eq . "second" "third"}}{{.}}{{end}}{{end}}' late
t rm late

t create --name reader --volumes-from web busybox cat /d/copied /b/copied
mkdir b d
for kind in gzip bzip2; do
    echo "$kind" | tee -a b/copied >>d/copied
    tar -c b/copied d/copied | "$kind" | t cp -q - reader:/
done
t start -a reader
t rm -f reader web

for number in 1 2 3 4; do docker create --name "rival$number" -v raced:/d -p 18084:80 busybox >/dev/null & done
wait
for number in 1 2 3 4; do t rm "rival$number"; done

t run --rm -m 128m --memory-swap -1 busybox sh -c 'dd if=/dev/zero of=/dev/null bs=120M count=1 2>&-'
t run --rm -m 50m --memory-swap -1 -u 70 --group-add nobody --group-add 4321 busybox sh -c 'id -G | xargs -n 1 | sort -n'
t run --rm --dns 10.9.8.7 --dns-search a.test --dns-option ndots:3 busybox grep -oE '^(nameserver 10.9.8.7|search a.test)|ndots:3' /etc/resolv.conf
t run --rm -v fresh:/var:ro -v /dev/null:/etc/group busybox sh -c 'ls /var; wc -c </etc/group'
t run --name changed busybox sh -c 'mkdir -p /new/part; echo >>/etc/passwd; rm /bin/vi; rm -r /var'
t diff changed | sort
t run -d --init --name covered -v data:/var -v /dev/null:/etc/group busybox sleep 900
docker diff covered | grep -c ^D
t commit covered whole
t run --rm whole sh -c 'ls /var; grep -c ^root /etc/group'
docker rm -f covered >/dev/null
docker rmi whole >/dev/null
t run -d --init --name db -e KEY=value --expose 53/udp --expose 5432 busybox sleep 900
t run --rm --name app --link db:my-db busybox sh -c 'env | grep ^MY_DB | sed -E "s/([0-9]+\.){3}[0-9]+/ADDRESS/" | sort'
code update --cpu-shares 20 --restart unless-stopped db
t inspect -f '{{.HostConfig.CpuShares}} {{.HostConfig.RestartPolicy.Name}}' db
t rm -f db changed
t volume rm data raced fresh
t network rm net
