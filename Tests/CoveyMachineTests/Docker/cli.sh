#!/bin/bash
# Prints the output and exit codes of everyday commands. cli.txt has what dockerd gives. It needs the image busybox.
# shellcheck disable=SC2016 # The containers expand them.
# shellcheck source=Tests/CoveyMachineTests/Docker/transcript.sh
. "$(dirname "$0")/transcript.sh"

t run --rm -e A=b -w /work -u 70 -h box busybox sh -c 'echo $A $PWD $(id -un) $(hostname); echo oops >&2; exit 3'
echo piped | t run --rm -i busybox cat
t run --rm -t --entrypoint echo busybox terminal
t run --rm --read-only --tmpfs /cache --add-host db:10.1.2.3 busybox sh -c 'touch /cache/a /b; grep -c "10.1.2.3.db" /etc/hosts'
code run --rm busybox missing
t run --pull never missing

t create --name Job_1.a -l kind=job busybox sh -c 'cat /tmp/in; echo two; echo three | tee /tmp/out; exit 4'
code create --name Job_1.a busybox
t inspect -f '{{.Name}} {{.State.Status}} {{.Path}} {{.Config.Image}} {{.Config.Labels}} {{.Config.Entrypoint}}' Job_1.a
echo one >in
t cp -q in Job_1.a:/tmp/
t start -a Job_1.a
t start -a Job_1.a
t wait Job_1.a
t logs --tail 4 Job_1.a
t ps -a --filter label=kind=job --filter exited=4 --format '{{.Names}} {{.State}} {{.Image}}'
t exec Job_1.a true
t rename Job_1.a job
t stop job
t rm job
t rm job
t rm -f job
t logs job

t network create -d bridge --label kind=net my_net
t volume create my_data
t run -d --init --name web --network my_net --network-alias www -v my_data:/srv -p 127.0.0.1:18080:80 busybox httpd -f -h /srv
echo hello | t exec -i web sh -c 'cat >/srv/index.html; until nc 127.0.0.1 80 </dev/null 2>&-; do sleep 1; done'
t run --rm --network my_net busybox wget -qO- http://www/ http://web/
t port web
t ps --filter name=^web$ --format '{{.Names}} {{.Ports}} {{.Networks}} {{.Mounts}}'
t exec -e A=1 -u nobody -w /tmp web sh -c 'echo $A $PWD $(id -u); touch made; exit 7'
t cp -q web:/srv/index.html copy
cat copy
t cp -q web:/missing copy
t pause web
t inspect -f '{{.State.Status}} {{.State.Running}}' web
t exec web true
t unpause web
t commit -c 'CMD ["ls", "/tmp", "/srv"]' web saved:1
t rm web
code volume rm my_data
code network rm my_net
t stop web
t inspect -f '{{.State.Status}} {{.State.ExitCode}}' web
t run --rm -v my_data:/data busybox cat /data/index.html
t start web
t kill web
t wait web
t rm web
t volume ls -q --filter name=my_
t volume rm my_data
t volume inspect my_data
t network ls --filter label=kind=net --format '{{.Name}} {{.Driver}}'
t network rm my_net

t tag saved:1 moving
t save -o saved.tar moving
t tag busybox moving
t image inspect -f '{{.Config.Cmd}}' moving
t rmi moving
t load -q -i saved.tar
t run --rm moving
t images --format '{{.Repository}}:{{.Tag}}' saved
t rmi moving
code rmi saved:1
t rmi saved:1
