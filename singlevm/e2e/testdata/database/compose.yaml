# The tests and benchmarks of Ceph run this project. Nothing in it is specific to ciao.
name: bank
services:
  db:
    image: ciao-postgresql:local
    ports: ["5432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck:
      test: [CMD, pg_isready, -h, 127.0.0.1, -U, postgres]
      interval: 1s
      retries: 120
    restart: unless-stopped

volumes:
  data:
