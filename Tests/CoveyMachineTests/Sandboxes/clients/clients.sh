#!/bin/bash
# Runs in the guest. A set of clients lives in a directory, and each answers through a pair of FIFOs.
#
#   clients.sh start DIRECTORY CLIENT…
#   clients.sh ask DIRECTORY URL TOKEN       prints "CLIENT REPLY" for each
set -eu
cd /clients

serve() {
    case $1 in
    curl) while read -r url token; do curl -sS -m 120 -H "Authorization: Bearer $token" "$url" 2>&1 | head -n 1; done ;;
    git) while read -r url token; do git ls-remote "https://x:$token@${url#https://}repo" main 2>&1 | head -n 1 | cut -f 1; done ;;
    requests | pip | grpc) exec python3 ask.py "$1" ;;
    node) exec node ask.js ;;
    go) exec ./ask-go ;;
    java) exec java -Xmx64m -XX:TieredStopAtLevel=1 Ask ;;
    esac
}

if [ "$1" = start ]; then
    mkdir "$2"
    for client in "${@:3}"; do
        mkfifo "$2/$client.in" "$2/$client.out"
        serve "$client" <>"$2/$client.in" 1<>"$2/$client.out" 2>"$2/$client.log" &
    done
    exit
fi
for input in "$2"/*.in; do
    echo "$3 $4" >"$input"
    read -r -t 300 reply <"${input%in}out"
    echo "$(basename "$input" .in) $reply"
done
