services:
  db:
    image: ciao-postgresql:local
    restart: unless-stopped
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {test: "pg_isready -h 127.0.0.1 -U postgres", interval: 1s, retries: 120}
  migrate:
    image: notes
    command: python manage.py migrate
    volumes: [".:/app"]
    depends_on:
      db: {condition: service_healthy}
  web:
    image: notes
    restart: unless-stopped
    ports: ["8000:8000"]
    volumes: [".:/app"]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
volumes:
  data:
