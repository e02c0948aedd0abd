FROM scratch
ADD postgres.tar /
COPY busybox /bin/
RUN ["/bin/busybox", "sh", "-c", "busybox --install -s /bin; mkdir -m 1777 /tmp; printf 'root:x:0:0::/:/bin/sh\\npostgres:x:999:999::/:/bin/sh\\n' > /etc/passwd"]
ENV PATH=/opt/bin:/bin
