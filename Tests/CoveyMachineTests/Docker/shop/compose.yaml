services:
  web:
    image: nginx
    ports: ["80"]
    volumes: ["./nginx.conf:/etc/nginx/sites-available/default:ro"]
    networks: [front]
    depends_on:
      app: {condition: service_healthy, restart: true}
  app:
    build: app
    secrets: [password]
    networks: [front, back]
    healthcheck:
      test: test -e /dev/shm/listening
      interval: 2s
      start_period: 5m
    depends_on:
      db: {condition: service_healthy}
  db:
    image: postgres
    environment:
      POSTGRES_PASSWORD: for-tests
    volumes: ["data:/var/lib/postgresql/data"]
    networks: [back]
networks:
  front:
  back:
    internal: true
volumes:
  data:
secrets:
  password:
    file: password.txt
