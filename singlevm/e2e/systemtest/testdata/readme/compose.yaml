name: own
services:
  web:
    build: .
    init: true
    expose: [80]
    x-ciao: {host: own.localhost}
