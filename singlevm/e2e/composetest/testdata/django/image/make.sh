#!/bin/sh
# Makes /out/python.tar, a root file system, from the unpacked packages around it.
set -eu
mkdir /applets
/bin/busybox --install -s /applets
export PATH=/applets
ln -s python3 /usr/bin/python
ln -sf busybox /bin/sh
ln -sf busybox /bin/sleep
mkdir -p /tmp
chmod 1777 /tmp
echo root:x:0:0::/:/bin/sh >/etc/passwd
rm -rf /usr/share/doc /usr/share/man /usr/share/locale
find /usr/lib/python3/dist-packages/django/contrib -name locale -prune -exec rm -r {} +
# The packages' scripts would do this. Without it, each start compiles Django.
/usr/bin/python -m compileall -q /usr/lib/python3.11 /usr/lib/python3
cd /
tar --numeric-owner -cf /out/python.tar bin etc lib* tmp usr
