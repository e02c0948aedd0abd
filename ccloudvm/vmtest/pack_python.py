"""Writes a tar archive with this Python, its libraries, and the modules that guestd imports."""
import importlib.util
import io
import os
import sys
import sysconfig
import tarfile

for name in "guestd", "encodings.ascii", "encodings.utf_8":
    importlib.import_module(name)
modules = {str(m.__file__) for m in list(sys.modules.values()) if getattr(m, "__file__", None)}
mapped = {line.split()[-1] for line in open("/proc/self/maps") if ".so" in line}
loader = next(path for path in mapped if "/ld-" in path)
library = sysconfig.get_path("stdlib")
with tarfile.open(fileobj=sys.stdout.buffer, mode="w|", dereference=True) as tar:
    tar.add(os.path.realpath(sys.executable), "opt/python/bin/python3")
    for path in mapped - modules:
        name = os.path.basename(path)
        soname = ".".join(name.split(".")[:name.split(".").index("so") + 2])
        for alias in {name, soname}:
            tar.add(path, "opt/python/lib/" + alias)
    for path in modules | {importlib.util.cache_from_source(p) for p in modules if p.endswith(".py")}:
        if path.startswith(library) and os.path.exists(path):
            tar.add(path, "opt/python/lib/" + os.path.basename(library) + path[len(library):])
    script = '#!/bin/sh\nexec /opt/python/lib/%s --library-path /opt/python/lib /opt/python/bin/python3 "$@"\n' % os.path.basename(loader)
    info = tarfile.TarInfo("usr/bin/python3")
    info.size, info.mode = len(script), 0o755
    tar.addfile(info, io.BytesIO(script.encode()))
