"""Gives a guest the host's proxy and added certificate authorities, or removes them. ccloudvm
appends a call of apply() and runs this as root.

The files are shared with the user. STATE records which lines and JSON values ccloudvm wrote; only
those are ever removed, and a setting that the user has made is left in force.
"""

import fcntl
import json
import os
import re
from typing import Any, Callable, Dict, Iterator, List, Optional, Tuple

ROOT = ""  # tests set this
STATE = "/var/lib/ccloudvm/proxy.json"
STAMP = "/var/lib/ccloudvm/proxy.stamp"  # settings.sh compares it, to save starting Python
ENVIRONMENT = "/etc/environment"
SUDOERS = "/etc/sudoers.d/ccloudvm-proxies"
SYSTEMD = "/etc/systemd/system.conf.d/00-ccloudvm-proxy.conf"
DOCKER = "/etc/systemd/system/docker.service.d/00-ccloudvm-proxy.conf"
DOCKER_DAEMON = "/etc/docker/daemon.json"
OLD_DOCKER = "/etc/systemd/system/docker.service.d/http-proxy.conf"
DNF = ["/etc/dnf/dnf.conf", "/etc/yum.conf"]
SCHEMES = ["http", "https"]
NAMES = ["no_proxy", "NO_PROXY", "http_proxy", "HTTP_PROXY", "https_proxy", "HTTPS_PROXY"]
CLUSTER = "/usr/local/lib/ciao/controller"  # the workload ciao writes its cluster's host:port here

AUTHORITIES = "/etc/ssl/ccloudvm-host.pem"  # the host's added CAs, in one file
UNFINISHED = "/var/lib/ccloudvm/trust.unfinished"  # exists while the trust store is being changed
CERTS = "/etc/ssl/certs/"
BUNDLE = CERTS + "ca-certificates.crt"
HOOKS = "/etc/ca-certificates/update.d/"
# Each trust store is given as its directory of anchors, its update command and its bundle.
DEBIAN = ("/usr/local/share/ca-certificates/ccloudvm/", "update-ca-certificates", BUNDLE)
OTHER_STORES = [
    (
        "/etc/pki/ca-trust/source/anchors/",
        "update-ca-trust",
        "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    ),
    ("/etc/ca-certificates/trust-source/anchors/", "update-ca-trust", BUNDLE),
    ("/etc/pki/trust/anchors/", "update-ca-certificates", "/etc/ssl/ca-bundle.pem"),
]

Proxy = Dict[str, str]  # http, https and no; all are empty if there is no proxy
Owned = Dict[str, List[Any]]  # by path: the lines or the JSON values that ccloudvm wrote


def exists(*paths: str) -> bool:
    return any(os.path.exists(ROOT + path) for path in paths)


def listing(path: str) -> List[str]:
    return sorted(os.listdir(ROOT + path)) if exists(path) else []


def read(path: str) -> str:
    try:
        with open(ROOT + path, "rb") as file:
            return file.read().decode("utf-8", "surrogateescape")
    except FileNotFoundError:
        return ""


def write(path: str, text: str, mode: int = 0o644, owner: Tuple[int, int] = (-1, -1)) -> None:
    """Replaces a file atomically. An existing file keeps its mode, owner and symbolic links."""
    path = os.path.realpath(ROOT + path)
    if not os.path.isdir(os.path.dirname(path)):
        os.makedirs(os.path.dirname(path))
        os.chown(os.path.dirname(path), *owner)
    if os.path.exists(path):
        old = os.stat(path)
        mode, owner = old.st_mode & 0o7777, (old.st_uid, old.st_gid)
    new = "%s.%s~" % (path, os.urandom(4).hex())
    with open(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
        file.write(text.encode("utf-8", "surrogateescape"))
        file.flush()
        os.fchown(file.fileno(), *owner)
        os.fchmod(file.fileno(), mode)
        os.fsync(file.fileno())
    os.replace(new, path)


def run(*argv: str, text: str = "", check: bool = False) -> str:
    import subprocess  # slow to import, and seldom needed

    done = subprocess.run(argv, input=text.encode(), stdout=subprocess.PIPE, check=check)
    return done.stdout.decode()


def variables(proxy: Proxy) -> List[Tuple[str, str]]:
    values = [(name, proxy[name.lower().split("_")[0]]) for name in NAMES]
    return [(name, value) for name, value in values if value]


def assignments(form: str, proxy: Proxy) -> List[str]:
    return [form % pair for pair in variables(proxy)]


def unit_lines(key: str, proxy: Proxy) -> List[str]:
    return [line.replace("%", "%%") for line in assignments(key + '="%s=%s"', proxy)]


def apt_lines(proxy: Proxy) -> List[str]:
    return ['Acquire::%s::Proxy "%s";' % (s, proxy[s]) for s in SCHEMES if proxy[s]]


def docker_client(proxy: Proxy) -> Dict[str, str]:
    return {"httpProxy": proxy["http"], "httpsProxy": proxy["https"], "noProxy": proxy["no"]}


def compose_lines(proxy: Proxy) -> List[str]:
    """Returns the setting with which `ciao compose` passes the proxy to this guest's cluster."""
    controller = read(CLUSTER).strip()
    if not controller or not (proxy["http"] or proxy["https"]):
        return []
    return ['CIAO_COMPOSE_PROXY="{} http={http} https={https} no={no}"'.format(controller, **proxy)]


def docker_configs(user: str) -> Iterator[Tuple[str, Tuple[int, int]]]:
    """Yields the path and the owner of the Docker client configuration of root and of the user."""
    for line in read("/etc/passwd").splitlines():
        fields = line.split(":")
        if fields[0] in ("root", user) and exists(fields[5]):
            home = os.stat(ROOT + fields[5])
            yield fields[5] + "/.docker/config.json", (home.st_uid, home.st_gid)


def user_data() -> str:
    """Returns the cloud-configs of this machine and of those that its disk was copied from."""
    instances = "/var/lib/cloud/instances/"
    return "".join(read(instances + name + "/user-data.txt") for name in listing(instances))


def from_workload(user: str, first_run: bool) -> Owned:
    """Returns what the workload made of the host's proxy, as those of earlier releases did.

    The proxy is recognized by the output of the template function proxyEnv in the user data. A
    machine from a RAM snapshot loses that at its next boot, and has it in /etc/environment only.
    """
    text = user_data().replace('\\"', '"').replace("\\n", "\n")
    found = re.search(
        r'no_proxy="(.*10\.0\.2\.15.*)"\n *NO_PROXY="\1"'
        r'(?:\n *http_proxy="(.*)"\n *HTTP_PROXY="\2")?'
        r'(?:\n *https_proxy="(.*)"\n *HTTPS_PROXY="\3")?',
        text + (read(ENVIRONMENT) if first_run else ""),
    )
    if not found:
        return {}
    old = dict(zip(("no", "http", "https"), found.groups("")))
    owned: Owned = {
        ENVIRONMENT: assignments('%s="%s"', old),
        "/etc/apt/apt.conf.d/90cloud-init-aptproxy": apt_lines(old),
        OLD_DOCKER: unit_lines("Environment", old) + assignments('Environment="%s=%s"', old),
        DOCKER_DAEMON: [
            {"http-proxy": old["http"], "https-proxy": old["https"], "no-proxy": old["no"]}
        ],
    }
    owned.update({path: [docker_client(old)] for path, _ in docker_configs(user)})
    return owned


class Editor:
    """Replaces what ccloudvm wrote before with what is wanted now."""

    def __init__(self, owned: Owned) -> None:
        self.owned = owned
        self.written: Owned = {}
        self.changes: Dict[str, Callable[[], None]] = {}

    def lines(
        self,
        path: str,
        wanted: List[str],
        theirs: Callable[[str], str] = lambda line: "",
        section: str = "",
        mode: int = 0o644,
    ) -> None:
        """Adds the wanted lines at the end, or after the section's header. A line is left out if
        one of the user's matches the pattern theirs(line)."""
        old = read(path)
        lines = [line for line in old.split("\n") if line not in self.owned.get(path, [])]
        if lines and not lines[-1]:
            lines.pop()
        kept = "\n".join(lines)
        wanted = [w for w in wanted if not theirs(w) or not re.search(theirs(w), kept, re.M)]
        wanted = [w for w in wanted if w not in lines]
        headers = [i for i, line in enumerate(lines) if section and line.strip() == section]
        at = headers[0] + 1 if headers else len(lines)
        lines[at:at] = [section] + wanted if section and wanted and not headers else wanted
        new = "".join(line + "\n" for line in lines)
        self.written[path] = wanted
        if sorted(new.split("\n")[:-1]) == sorted(old.rstrip("\n").split("\n")) or new == old:
            return
        if "ccloudvm" in path and lines in ([], [section]):
            self.changes[path] = lambda: os.remove(ROOT + path)
        else:
            self.changes[path] = lambda: write(path, new, mode)

    def value(
        self, path: str, keys: List[str], wanted: Optional[Any], owner: Tuple[int, int] = (-1, -1)
    ) -> None:
        """Sets or removes the value at keys in a JSON file, unless it is the user's."""
        try:
            parent = document = json.loads(read(path) or "{}")
            for key in keys[:-1]:
                parent = parent.setdefault(key, {})
            old = parent.pop(keys[-1], None)
        except (ValueError, AttributeError, TypeError):
            return  # Docker reports this itself
        if old is not None and old not in self.owned.get(path, []):
            return
        if wanted:
            parent[keys[-1]] = wanted
            self.written[path] = [wanted]
        if old != wanted:
            text = json.dumps(document, indent="\t") + "\n"
            self.changes[path] = lambda: write(path, text, 0o600, owner)


def package_managers(edit: Editor, proxy: Proxy) -> None:
    """Configures each one directly: cloud-init runs them without the proxy variables."""
    url = proxy["https"] or proxy["http"]
    if exists("/etc/apt"):
        hosts = [host for host in proxy["no"].split(",") if re.fullmatch(r"\w[\w.-]*", host)]
        direct = ['Acquire::%s::Proxy::%s "DIRECT";' % (s, h) for s in SCHEMES for h in hosts]
        edit.lines("/etc/apt/apt.conf.d/00ccloudvm-proxy", apt_lines(proxy) + direct)
        edit.lines("/etc/apt/apt.conf.d/90cloud-init-aptproxy", [])
    for path in [path for path in DNF if exists(path)][:1]:
        edit.lines(path, ["proxy=" + url] if url else [], lambda _: r"^\s*proxy\s*=\s*\S", "[main]")
    if exists("/etc/zypp", "/usr/bin/zypper"):
        # The distribution's empty settings stay: of two assignments, the last one counts.
        lines = [line for line in assignments('%s="%s"', proxy) if line[0].isupper()]
        lines = ['PROXY_ENABLED="yes"'] + lines if url else []
        edit.lines("/etc/sysconfig/proxy", lines, lambda _: r"""^\s*HTTPS?_PROXY=["']?\w""")
    if exists("/etc/pacman.conf"):
        words = " ".join(line for line in assignments("%s=%s", proxy) if line[0].islower())
        line = "XferCommand = /usr/bin/env " + words + " /usr/bin/curl -fsL -C - -o %o %u"
        lines = [line] if url else []
        edit.lines("/etc/pacman.conf", lines, lambda _: r"^\s*XferCommand", "[options]")


def update_debian(added: Dict[str, str], removed: Dict[str, str]) -> None:
    """Does the work of update-ca-certificates for these anchors only. That script starts several
    processes for each public root, which is slow under emulation."""
    anchors, certs = ROOT + DEBIAN[0], ROOT + CERTS
    bundle = read(BUNDLE)
    for text in removed.values():
        bundle = bundle.replace(text, "", 1)  # a second copy is the user's
    write(BUNDLE, "".join(added.values()) + bundle)
    names = [name for name in [*listing(DEBIAN[0]), *removed] if name.endswith(".crt")]
    links = {name: name[: -len("crt")] + "pem" for name in names}
    # All of ccloudvm's links are recreated, because OpenSSL stops at a gap in HASH.0, HASH.1, ...
    for entry in list(os.scandir(certs)):
        if entry.is_symlink() and {entry.name, os.readlink(entry.path)} & {*links.values()}:
            os.remove(entry.path)
    for name in links.keys() - removed.keys():
        os.symlink(anchors + name, certs + links[name])
    if exists("/usr/bin/openssl"):  # it finds a certificate by the hash of its subject
        run("openssl", "rehash", anchors)
    for entry in [entry for entry in os.scandir(anchors) if entry.is_symlink()]:
        stem, number = certs + entry.name.split(".")[0], 0
        while os.path.lexists("%s.%d" % (stem, number)):
            number += 1
        os.symlink(links[os.readlink(entry.path)], "%s.%d" % (stem, number))
        os.remove(entry.path)
    if listing(HOOKS):  # such as that of Java's key store
        text = "".join("+%s\n" % (certs + links[name]) for name in added)
        text += "".join("-%s\n" % (certs + links[name]) for name in removed)
        for hook in run("run-parts", "--test", ROOT + HOOKS).splitlines():
            run(hook, text=text)


def trust(wanted: Dict[str, str]) -> Dict[str, str]:
    """Replaces ccloudvm's anchors, which are given by file name, and creates UNFINISHED if they
    change. Returns the variables for programs that have their own list of authorities."""
    store = next((s for s in OTHER_STORES if exists(s[0]) and not exists("/etc/apt")), DEBIAN)
    anchors, command, bundle = store
    present = [n for n in listing(anchors) if re.fullmatch(r"ccloudvm-[0-9a-f]{16}\.crt", n)]
    added = {name: text for name, text in wanted.items() if name not in present}
    removed = {name: read(anchors + name) for name in present if name not in wanted}
    interrupted = exists(UNFINISHED)
    if added or removed or interrupted:
        write(STAMP, "\n")
        write(UNFINISHED, "")
        write(AUTHORITIES, "".join(wanted.values()))  # stays if empty: open shells refer to it
        for name, text in added.items():
            write(anchors + name, text)
        for name in removed:
            os.remove(ROOT + anchors + name)
        if store == DEBIAN and not interrupted:
            update_debian(added, removed)
        else:
            run(command, check=True)
    if not wanted:
        return {}
    return dict(NODE_EXTRA_CA_CERTS=AUTHORITIES, REQUESTS_CA_BUNDLE=bundle, SSL_CERT_FILE=bundle)


def restart_docker(resumed: bool) -> None:
    if run("systemctl", "is-active", "docker").strip() not in ("active", "activating"):
        return
    if resumed and run("docker", "ps", "-q"):
        print(
            "Docker keeps its old proxy and certificate authorities while containers run:",
            "`sudo systemctl restart docker`",
        )
    else:
        run("systemctl", "restart", "docker")


def apply(text: str) -> None:
    """Applies the settings, which are proxySettings of package instance as JSON."""
    settings = json.loads(text)
    os.umask(0o022)
    os.makedirs(os.path.dirname(ROOT + STATE), exist_ok=True)
    fcntl.flock(os.open(os.path.dirname(ROOT + STATE), os.O_RDONLY), fcntl.LOCK_EX)
    # Services do not get the names of machines: a new peer would have to restart them.
    services: Proxy = {key: settings[key] for key in ("http", "https", "no")}
    proxy = dict(services, no=",".join(filter(None, [services["no"], settings["names"]])))
    on = bool(proxy["http"] or proxy["https"])
    state = json.loads(read(STATE) or "{}")
    owned: Owned = state.get("owned", {})
    if not state.get("adopted"):
        for path, items in from_workload(settings["user"], first_run=not state).items():
            owned[path] = owned.get(path, []) + items

    bundles = trust(settings.get("anchors", {}))
    edit = Editor(owned)
    if exists("/etc/sudoers.d"):
        keep = ['Defaults env_keep += "%s"' % name for name in bundles]
        edit.lines("/etc/sudoers.d/ccloudvm-authorities", keep, mode=0o440)
    edit.lines(
        ENVIRONMENT,
        assignments('%s="%s"', proxy)
        + compose_lines(services)
        + ['%s="%s"' % pair for pair in bundles.items()]
        + ["%s='%s'" % pair for pair in settings.get("mirrors", {}).items()],
        lambda line: r"^\s*(export\s+)?(?i:%s)=" % line.split("=")[0],
    )
    if on and exists("/etc/sudoers.d") and not exists(SUDOERS):
        write(SUDOERS, 'Defaults env_keep += "%s"\n' % " ".join(NAMES), 0o440)
    package_managers(edit, proxy)
    all_services = not exists("/etc/apt")
    if all_services:
        edit.lines(SYSTEMD, unit_lines("DefaultEnvironment", services), section="[Manager]")
    edit.lines(DOCKER, unit_lines("Environment", services), section="[Service]")
    edit.lines(OLD_DOCKER, [])
    edit.value(DOCKER_DAEMON, ["proxies"], None)
    docker = exists("/usr/bin/docker", "/usr/local/bin/docker", "/usr/sbin/dockerd")
    client = docker_client(proxy) if on and docker else None
    for path, owner in docker_configs(settings["user"]):
        edit.value(path, ["proxies", "default"], client, owner)

    # If this is interrupted, the next run must recognize both the old and the new lines.
    both = {p: owned.get(p, []) + edit.written.get(p, []) for p in [*owned, *edit.written]}
    write(STATE, json.dumps(dict(state, owned=both)), 0o600)
    write(STAMP, "\n")
    for change in edit.changes.values():
        change()
    for_docker = docker and bool({DOCKER, OLD_DOCKER, DOCKER_DAEMON} & edit.changes.keys())
    # An earlier release put the proxy of that time into systemd's environment at every boot.
    stale = all_services and re.search(r"systemctl set-environment no_proxy=[\w.:]", user_data())
    if stale:
        run("systemctl", "unset-environment", *NAMES)
    if for_docker or stale or SYSTEMD in edit.changes:
        run("systemctl", "daemon-reload")
    if for_docker or (docker and exists(UNFINISHED)):  # it reads the trust store only once
        restart_docker(settings["resumed"])
    if exists(UNFINISHED):
        os.remove(ROOT + UNFINISHED)
    write(STATE, json.dumps({"owned": edit.written, "adopted": not settings["setup"]}), 0o600)
    if not stale:
        write(STAMP, settings["stamp"] + "\n")
