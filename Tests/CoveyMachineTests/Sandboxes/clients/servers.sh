#!/bin/sh
# Runs in the tree, in the namespace of the sites: nginx with HTTP/2 in front of them, gRPC, and a company's proxy.
# /site has the certificates `site` and `private`.
set -eu
cd /site
server() {
    echo "server { listen 9443 ssl; http2 on; server_name $2; ssl_certificate /site/$1.pem;"
    echo "ssl_certificate_key /site/$1.key; location / { proxy_pass http://127.0.0.1:8080; } }"
}
cat >nginx.conf <<END
daemon off; pid /site/nginx.pid; error_log /site/nginx.log; events { worker_connections 4096; }
http { access_log off; client_max_body_size 0; keepalive_requests 20; proxy_buffering off; proxy_http_version 1.1;
$(server site api.example)
$(server private private.example)
}
END
printf 'Port 3128\nTimeout 600\nLogLevel Error\n' >tinyproxy.conf
printf '203.0.113.1 api.example private.example other.example\n' >/etc/hosts
tinyproxy -d -c tinyproxy.conf &
python3 /clients/echo.py &
nginx -c /site/nginx.conf
