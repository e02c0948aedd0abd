#!/usr/bin/env python3
"""Prints a tenant's VMs as an Ansible inventory. See docs/use/ansible.md."""

import json
import re
import subprocess
import sys
from typing import Any

# SSH goes through the controller, so a VM needs no reachable address. %h is the instance's id,
# which is never reused, so a recorded host key always belongs to the same VM.
SSH_ARGS = "-o ProxyCommand='ciao port-forward --stdio %h %p' -o StrictHostKeyChecking=accept-new"

# A VM named localhost would receive the tasks that are meant for your own machine.
RESERVED_NAMES = {"all", "localhost", "ungrouped"}


def list_vms() -> list[dict[str, Any]]:
    """Returns the VMs that should be running, so that a play reports those that are down."""
    command = ["ciao", "list", "instances", "-o", "json"]
    try:
        instances = json.loads(subprocess.check_output(command, timeout=120))["items"]
    except (OSError, ValueError, subprocess.SubprocessError) as error:
        sys.exit(f"cannot list the instances: {error}")
    vms = [i for i in instances if i["kind"] == "vm" and i["desired"] == "active"]
    if len({vm["tenant"] for vm in vms}) > 1:
        sys.exit("the VMs belong to several tenants; select one with CIAO_TENANT_ID")
    return [vm for vm in vms if not vm.get("job")]


def text(value: str) -> dict[str, str]:
    """Marks a value as plain text. Ansible would otherwise evaluate {{ }} on your machine."""
    return {"__ansible_unsafe": value}


def variables(vm: dict[str, Any]) -> dict[str, Any]:
    found = {
        "ansible_host": text(vm["id"]),
        "ciao_workload": text(vm["workload"]),
        "ciao_service": text(vm.get("service", "")),
        "ciao_addresses": [text(address) for address in vm["addresses"]],
        # This is a list, because the keys of a mapping cannot be marked.
        "ciao_labels": [{"key": text(k), "value": text(v)} for k, v in vm["labels"].items()],
    }
    if user := vm.get("ssh", {}).get("user"):
        found["ansible_user"] = text(user)
    return found


def groups(vm: dict[str, Any]) -> set[str]:
    names = [f"{kind}_{vm[kind]}" for kind in ("workload", "service") if vm.get(kind)]
    names += [f"label_{key}_{value}" for key, value in vm["labels"].items()]
    return {"ciao_vms"} | {re.sub(r"[^A-Za-z0-9]", "_", name) for name in names}


def main() -> None:
    inventory: dict[str, Any] = {
        "_meta": {"hostvars": {}},
        "ciao_vms": {"hosts": [], "vars": {"ansible_ssh_common_args": SSH_ARGS}},
    }
    for vm in list_vms():
        host = f"vm_{vm['name']}" if vm["name"] in RESERVED_NAMES else vm["name"]
        inventory["_meta"]["hostvars"][host] = variables(vm)
        for group in groups(vm):
            inventory.setdefault(group, {"hosts": []})["hosts"].append(host)
    print(json.dumps(inventory, indent=2, sort_keys=True))


if __name__ == "__main__":
    main()
