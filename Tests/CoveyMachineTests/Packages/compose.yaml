name: shop
services:
  web:
    image: software
    command: [/usr/sbin/nginx, -g, daemon off;]
    healthcheck: {disable: true}
    ports: ["192.0.2.1:80:80"]
    volumes: ["./site:/var/www/html:ro"]
  cache:
    image: software
    command: redis-server --protected-mode no --appendonly yes --dir /data
    healthcheck: {disable: true}
    volumes: ["data:/data"]
  reader:
    image: software
    command: sleep infinity
    stop_signal: SIGKILL
    healthcheck: {disable: true}
    volumes: ["data:/data"]
volumes:
  data:
