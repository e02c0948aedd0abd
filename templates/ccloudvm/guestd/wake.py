"""Prepares a guest for a RAM snapshot, and gives each guest that resumes from one its own identity.

An emulator must translate every program again after a resume, so this starts almost none.
"""
import fcntl
import os
import signal
import subprocess
import time
from contextlib import suppress

import files
import identity
import mounts
import settings
import worker
from worker import Failure

RNDRESEEDCRNG = 0x5207  # random(4)
CLOUD = "/var/lib/cloud/"
CGROUPS = "/sys/fs/cgroup/"
SSHD_PID = "/run/sshd.pid"
REREADS_KEYS = files.RUN + "/sshd-rereads-keys"  # for each connection, as OpenSSH does before 9.8
LEASE_SECONDS, YIELD_SECONDS = 60, 2


def settle(seconds: float) -> None:
    """Waits until the guest is idle. Every copy of a snapshot would repeat unfinished work."""
    with suppress(OSError, ValueError), open("/proc/%d/exe" % int(files.read(SSHD_PID)), "rb") as sshd:
        program = sshd.read()
        if b"OpenSSH_" in program and b"sshd-session" not in program:
            files.overwrite(REREADS_KEYS, "")
    os.sync()
    deadline, quiet = time.monotonic() + seconds, 0
    while quiet < 10 and time.monotonic() < deadline:
        time.sleep(0.02)
        quiet = quiet + 1 if files.read("/proc/loadavg").split()[3].startswith("1/") else 0


def set_clock(now: float, tolerance: float = 1) -> None:
    if abs(time.time() - now) > tolerance:
        time.clock_settime(time.CLOCK_REALTIME, now)


def reseed(entropy: str) -> None:
    """Until this, all guests of one snapshot draw the same random numbers."""
    with open("/dev/urandom", "wb", 0) as pool:
        pool.write(entropy.encode())
        fcntl.ioctl(pool, RNDRESEEDCRNG)


def resume(now: float, entropy: str) -> None:
    """A guest may resume from one snapshot many times."""
    set_clock(now)
    reseed(entropy)


def replace_host_key(public: str, private: str) -> None:
    for name in os.listdir("/etc/ssh"):
        if name.startswith("ssh_host_"):
            os.unlink("/etc/ssh/" + name)
    files.overwrite("/etc/ssh/ssh_host_ed25519_key", private, 0o600)
    files.overwrite("/etc/ssh/ssh_host_ed25519_key.pub", public + "\n")
    if os.path.exists(REREADS_KEYS):
        return
    with suppress(ValueError, ProcessLookupError):
        os.kill(int(files.read(SSHD_PID)), signal.SIGHUP)
        return
    subprocess.call(["systemctl", "try-reload-or-restart", "ssh.service", "sshd.service"])


def rename_instance(name: str, instance: str) -> None:
    """Keeps cloud-init from taking the next boot for the first one of a new instance."""
    os.rename(os.path.realpath(CLOUD + "instance"), CLOUD + "instances/" + instance)
    os.unlink(CLOUD + "instance")
    os.symlink(CLOUD + "instances/" + instance, CLOUD + "instance")
    files.overwrite(CLOUD + "data/instance-id", instance + "\n")
    files.overwrite(CLOUD + "data/previous-hostname", name + "\n")
    # Early in a boot, cloud-init sets the host name from the cloud-config of the boot before.
    path = CLOUD + "instance/cloud-config.txt"
    lines = files.read(path).split("\n")
    lines = ['hostname: "%s"' % name if line.startswith("hostname:") else line for line in lines]
    files.overwrite(path, "\n".join(lines), 0o600)
    # The seed's bootcmd must not run identity.py again (cloud-init-per).
    files.overwrite(CLOUD + "instance/sem/bootper.identity.instance", "")


def hide_boot_ids(instance: str) -> None:
    """Hides the original's boot id and DMI UUID until the next boot."""
    hidden = os.path.exists("/run/instance-id")
    files.overwrite("/run/instance-id", instance + "\n")
    for path in "/proc/sys/kernel/random/boot_id", "/sys/class/dmi/id/product_uuid":
        if not hidden and os.path.exists(path):
            mounts.system_mount("/run/instance-id", path, "", mounts.MS_BIND)


def renew_lease() -> None:
    """Gets this instance's search domains. The guest keeps its MAC address."""
    def link() -> str:  # the device in 10.0.2.0/24; a sandbox has no default route
        routes = [line.split() for line in files.read("/proc/net/route").splitlines()]
        return next((route[0] for route in routes if route[1] == "0002000A"), "")

    device = link() or "eth0"
    index = files.read("/sys/class/net/%s/ifindex" % device).strip()
    if os.path.isfile("/run/systemd/netif/leases/" + index):
        # `networkctl renew` would miss the answer, which QEMU broadcasts.
        batch = "link set {0} down\nlink set {0} up\n".format(device)
        subprocess.run(["ip", "-batch", "-"], input=batch.encode(), check=True)
    elif os.path.isdir("/run/NetworkManager"):
        subprocess.check_call(["systemctl", "try-restart", "NetworkManager"])
    deadline = time.monotonic() + LEASE_SECONDS
    while not link():
        if time.monotonic() > deadline:
            raise Failure("the guest got no DHCP lease")
        time.sleep(0.05)


def restart_journal() -> None:
    """journald reads the machine-id and the boot id only when it starts. systemd restarts it."""
    pids = files.read(CGROUPS + "system.slice/systemd-journald.service/cgroup.procs").split()
    with suppress(ProcessLookupError):
        if pids:
            os.kill(int(pids[0]), signal.SIGTERM)
        elif os.path.isdir("/run/systemd/journal"):
            subprocess.call(["systemctl", "--no-block", "restart", "systemd-journald"])


def rename_host(name: str) -> None:
    """Also does the work of hosts.sh, if /etc/hosts has the line that it wrote."""
    old = "\n127.0.1.1 %s\n" % os.uname().nodename
    for path in "/proc/sys/kernel/hostname", "/etc/hostname":
        files.overwrite(path, name + "\n")
    hosts = files.read("/etc/hosts")
    if old in hosts:
        files.replace("/etc/hosts", hosts.replace(old, "\n127.0.1.1 %s\n" % name, 1))
        files.overwrite(settings.KNOWN_NAME, name + "\n")


def yield_to_user() -> None:
    """For a moment, lets systemd and its services run only while nothing else can. They react to
    the new name, time and keys, which would double the time until a first command has run."""
    groups = [CGROUPS + name for name in ("init.scope/", "system.slice/")]
    weights = {g: files.read(g + "cpu.weight") for g in groups if files.read(g + "cpu.idle") == "0\n"}
    for group in weights:
        files.overwrite(group + "cpu.idle", "1")

    def restore() -> None:
        for group, weight in weights.items():
            files.overwrite(group + "cpu.idle", "0")
            files.overwrite(group + "cpu.weight", weight)

    if weights:
        worker.afterwards(YIELD_SECONDS, restore)


def wake(name: str, machine_id: str, instance: str, public_key: str, private_key: str,
         user: str, user_key: str, entropy: str, now: float, renew: bool) -> None:
    yield_to_user()
    set_clock(now, 0)
    reseed(entropy)
    rename_host(name)
    identity.replace_ids(machine_id)
    identity.admit(user, user_key)
    identity.forget_shares()
    rename_instance(name, instance)
    hide_boot_ids(instance)
    replace_host_key(public_key, private_key)
    restart_journal()
    if renew:
        renew_lease()
