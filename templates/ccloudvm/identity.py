"""Removes what identified the original from a guest whose disk is a copy.

It runs once, as root: from cloud-init in a copy that boots, and from guestd in one that resumes.
"""
import os
import sys
from contextlib import suppress

SECRETS = """/var/lib/systemd/credential.secret /var/lib/NetworkManager/secret_key
    /etc/docker/key.json /var/lib/docker/engine-id""".split()
IDENTITY_MODULES = "ssh set_hostname seed_random write_files scripts_per_instance".split()


def replace_ids(machine_id: str) -> None:
    for path in "/etc/machine-id", "/var/lib/dbus/machine-id":
        with suppress(FileNotFoundError), open(path, "r+b", 0) as file:
            file.write(machine_id.encode() + b"\n")
    for path in SECRETS:
        with suppress(FileNotFoundError):
            os.unlink(path)
    with suppress(FileNotFoundError), open("/var/lib/systemd/random-seed", "wb", 0) as file:
        os.fchmod(file.fileno(), 0o600)
        file.write(os.urandom(512))


def admit(user: str, key: str) -> None:
    """Replaces the SSH key of the host on which a cached set-up was made."""
    with open("/etc/passwd", errors="replace") as file:
        homes = [line.split(":")[5] for line in file if line.startswith(user + ":")]
    for home in homes:
        with suppress(FileNotFoundError), open(home + "/.ssh/authorized_keys", "r+b") as keys:
            lines = keys.read().splitlines()
            if key.encode() not in lines:
                kept = [line for line in lines if not line.endswith(b" ccloudvm")]
                keys.seek(0)
                keys.write(b"\n".join(kept + [key.encode(), b""]))
                keys.truncate()


def forget_shares() -> None:
    """Drops the original's shares. ccloudvm mounts the copy's."""
    def others(path: str) -> "tuple[list[bytes], bool]":
        with open(path, "rb") as file:
            lines = file.readlines()
        kept = [line for line in lines if line.split()[2:3] not in ([b"9p"], [b"virtiofs"])]
        return kept, kept != lines

    if others("/proc/mounts")[1]:
        os.system("umount -a -t 9p,virtiofs 2> /dev/null")
    with suppress(FileNotFoundError):
        kept, changed = others("/etc/fstab")
        if changed:
            with open("/etc/fstab.ccloudvm", "wb") as new:
                new.writelines(kept)
            os.replace(new.name, "/etc/fstab")


def skip_modules() -> None:
    """cloud-init takes a copy for a new instance. Its modules would run again, without the
    workload's settings, and undo them: mounts, locale, password logins."""
    import glob

    for path in glob.glob("/var/lib/cloud/instances/*/sem/config_*"):
        name = os.path.basename(path)
        if name[len("config_"):] not in IDENTITY_MODULES:
            open("/var/lib/cloud/instance/sem/" + name, "a").close()


def restart_journal(machine_id: str) -> None:
    if not any(os.path.isdir(top + "/log/journal/" + machine_id) for top in ("/var", "/run")):
        os.system("systemctl --no-block restart systemd-journald")


if __name__ == "__main__":
    for step in (skip_modules, forget_shares, lambda: replace_ids(sys.argv[1]), lambda: admit(*sys.argv[2:4]),
                 lambda: restart_journal(sys.argv[1])):
        try:
            step()
        except OSError as error:  # a full disk must not prevent the other steps
            print(error, file=sys.stderr)
