# singlevm has put this image into the engine, so the test needs no registry.
FROM ciao-busybox:local
# Only BuildKit understands --mount.
RUN --mount=type=cache,target=/cache mkdir -p /www && echo 'Built by its owner' >/www/index.html
CMD ["httpd", "-f", "-h", "/www"]
