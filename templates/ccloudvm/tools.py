"""Installs mise, and with it the tools that are the arguments, each as NAME@VERSION.

It runs as the user. The previous tools stay selected unless all new ones could be installed.
"""

import base64
import hashlib
import http.client
import json
import os
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request
from typing import IO, List

VERSION = "2026.9.15"
# Of the makers' npm packages. For other processors, the registry's own digest is used.
DIGESTS = {
    "x64": "sha512-ButPFGyztN0Rk/HOHvHuf+W80CkvQRAjbDWHvhGJc3PnL3e2KhCYZIOyjx8wPkhr9VJa/7sJZXpxtt5JLjsfaQ=="
}
MISE = "/usr/local/bin/mise"
SHIMS = ".local/share/mise/shims"

SETTINGS = """\
# ccloudvm writes this file. Override it in ~/.config/mise/config.toml.
[settings]
trusted_config_paths = ["/"]
disable_update_warning = true
use_versions_host_track = false
node.compile = false
npm.package_manager = "npm"  # the built-in one rejects mirrors that omit creation times
go.set_gobin = false
go.set_goroot = false
"""

PROFILE = """\
# ccloudvm writes this file. It puts the tools, and the nearest Python environment, on the PATH.
PATH=$HOME/%s:$PATH:$HOME/go/bin:$HOME/.cargo/bin:/usr/local/lib/ccloudvm/bin
ccloudvm_dir=${CCLOUDVM_WORKDIR:-$PWD}
while [ -n "$ccloudvm_dir" ] && [ ! -d "$ccloudvm_dir/.venv" ]; do ccloudvm_dir=${ccloudvm_dir%%/*}; done
[ -z "$ccloudvm_dir" ] || PATH=$ccloudvm_dir/.venv/bin:$PATH
unset ccloudvm_dir
"""

# uv's environments have no pip, and Debian's Python has it only as a wheel.
PIP = """\
#!/bin/sh
export PIP_TRUSTED_HOST="${PIP_TRUSTED_HOST-10.0.2.2}" # the host's localhost
exec python "$(echo /usr/share/python-wheels/pip-*.whl)/pip" "$@"
"""


def as_root(script: str, *args: str, text: str = "") -> None:
    subprocess.run(["sudo", "-n", "sh", "-ec", script, *args], input=text.encode(), check=True)


def write(path: str, text: str) -> None:
    as_root('umask 022; mkdir -p "${0%/*}"; cat > "$0~"; mv "$0~" "$0"', path, text=text)


def download(archive: IO[bytes]) -> None:
    """Downloads and verifies the package of mise."""
    cpu = {"x86_64": "x64", "aarch64": "arm64"}[os.uname().machine]
    registry = os.environ.get("NPM_CONFIG_REGISTRY", "https://registry.npmjs.org").rstrip("/")
    package = f"{registry}/@jdxcode/mise-linux-{cpu}"
    host = urllib.parse.urlsplit(registry).netloc
    try:
        expected = DIGESTS.get(cpu)
        if not expected:
            with urllib.request.urlopen(f"{package}/{VERSION}", timeout=60) as answer:
                expected = json.load(answer)["dist"]["integrity"]
        url = f"{package}/-/mise-linux-{cpu}-{VERSION}.tgz"
        with urllib.request.urlopen(url, timeout=60) as answer:
            shutil.copyfileobj(answer, archive)
    except (OSError, ValueError, KeyError, http.client.HTTPException) as error:
        sys.exit(f"cannot download mise from {host}: {getattr(error, 'reason', error)}")
    archive.seek(0)
    if "sha512-" + base64.b64encode(hashlib.sha512(archive.read()).digest()).decode() != expected:
        sys.exit(f"the download of mise from {host} is incomplete or has the wrong digest")


def configure() -> None:
    home = os.environ["HOME"]
    write("/etc/mise/conf.d/ccloudvm-settings.toml", SETTINGS)
    write("/etc/profile.d/ccloudvm-tools.sh", PROFILE % SHIMS)
    write("/usr/local/lib/ccloudvm/bin/pip", PIP)
    as_root('chmod 755 "$0"; ln -sf pip "$0"3', "/usr/local/lib/ccloudvm/bin/pip")
    # pnpm would put its store into the mounted project. It reads the file before version 11, and
    # the variable since.
    store = home + "/.local/share/pnpm/store"
    if not os.path.exists(home + "/.config/pnpm"):
        os.makedirs(home + "/.config/pnpm")
        with open(home + "/.config/pnpm/rc", "w") as file:
            file.write(f"store-dir={store}\n")
    if SHIMS not in os.environ["PATH"]:
        variables = {
            "PATH": f"{home}/{SHIMS}:{os.environ['PATH']}",  # `ssh VM COMMAND` reads no profile
            "GOTOOLCHAIN": "auto",
            "pnpm_config_store_dir": store,
            "UV_LINK_MODE": "copy",  # hard links cannot cross into a guest_only directory
        }
        as_root("cat >> /etc/environment", text="".join('%s="%s"\n' % v for v in variables.items()))


def main(tools: List[str]) -> None:
    os.chdir("/")  # away from any project's own configuration
    if not os.path.exists(MISE):
        with tempfile.NamedTemporaryFile(dir="/var/tmp") as archive:
            download(archive)
            # A sync of all file systems would count as an access to each virtiofs mount.
            unpack = 'tar -xOzf "$1" package/bin/mise > "$0~"; chmod 755 "$0~"; sync "$0~"'
            as_root(unpack + '; mv "$0~" "$0"', MISE, archive.name)
    configure()
    if tools and subprocess.run([MISE, "install", "--yes", "--quiet", *tools]).returncode != 0:
        sys.exit(1)
    lines = ['"%s" = "%s"\n' % tuple(tool.rsplit("@", 1)) for tool in tools]
    write("/etc/mise/conf.d/ccloudvm-tools.toml", "".join(["[tools]\n", *lines]))


if __name__ == "__main__":
    main(sys.argv[1:])
