# TestMachineAnsible runs this after the commands of docs/use/ansible.md, in the same shell.
export ANSIBLE_PRIVATE_KEY_FILE=$PWD/key

# says TEXT COMMAND…: the command succeeds at its first attempt, and prints the text.
says() { "${@:2}" 2>&1 | tee ~/said && grep -qF -- "$1" ~/said; }
fails() { ! "$@"; }

ansible-playbook site.yml | tee ~/said
grep -E '^web +: ok=2 +changed=0 ' ~/said

# Labels stay text, and the VM needs no open port.
echo 'security_groups: [{name: closed, inbound: none}]' > closed.yaml
ciao apply -f closed.yaml
ciao attach security-group closed web
ciao update instance web --label '{{ 6 * 7 }}={{ 7 * 8 }}' --label __ansible_vault=x
says changed=1 ansible-playbook site.yml
says '{{ 6 * 7 }}: {{ 7 * 8 }}' ansible workload_debian_12 -m raw -a 'cat /etc/motd'
says '"msg": "web"' ansible web -m debug -a 'msg={{ (ciao_labels | items2dict).role }}'

# The host key is recorded under the instance's id, and another one is refused.
id=$(ciao show instance web -f '{{.id}}')
ssh-keygen -F "$id" -f "$KNOWN_HOSTS"
echo "$id $(cat key.pub)" > "$KNOWN_HOSTS"
says 'Host key verification failed' fails ansible web -m raw -a true

# A failed list fails the play, with and without ansible.cfg.
says 'cannot list the instances' fails env CIAO_TENANT_ID=nobody ./inventory.py
says 'Completely failed to parse' fails env CIAO_TENANT_ID=nobody ansible-playbook site.yml
says 'were not listed' fails env -C .. CIAO_TENANT_ID=nobody ansible-playbook -i playbooks/inventory.py playbooks/site.yml

# Containers and stopped VMs are left out, and no VM takes the place of localhost.
ciao stop instance web
ciao create instance busybox --name container
ciao create instance tiny --name localhost
echo 'services: [{name: back-end, workload: tiny}]' > service.yaml
ciao apply -f service.yaml
prints back-end-1 'ansible service_back_end --list-hosts'
says 'hosts (2)' ansible ciao_vms --list-hosts
grep vm_localhost ~/said
