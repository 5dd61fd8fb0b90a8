x-app: &app
  image: python
  mem_limit: 256m
  volumes: ["./app.py:/app.py:ro", "media:/media", "socket:/run/postgresql"]
  depends_on:
    setup: {condition: service_completed_successfully}

services:
  setup:
    <<: *app
    command: python3 /app.py setup
    depends_on:
      db: {condition: service_healthy}
  scheduler:
    <<: *app
    command: python3 /app.py schedule
  worker:
    <<: *app
    command: python3 /app.py work
  web:
    image: nginx
    mem_limit: 128m
    ports: ["80"]
    volumes: ["./nginx.conf:/etc/nginx/sites-available/default:ro", "media:/media:ro"]
  sidecar:
    image: busybox
    # Compose watches only services that can be built.
    build: pages
    mem_limit: 32m
    network_mode: service:web
    command: httpd -f -p 127.0.0.1:8000 -h /tmp
    develop:
      watch: [{action: sync, path: pages, target: /tmp/pages}]
  db:
    image: postgres
    mem_limit: 512m
    network_mode: none
    environment:
      POSTGRES_PASSWORD: for-tests
    volumes: ["data:/var/lib/postgresql/data", "socket:/run/postgresql"]

volumes:
  data:
  media:
  socket:
