# Ansible ignores ansible.cfg if you run it elsewhere, or in a directory that everybody can write
# to, as in some CI jobs. Without this play, a failed inventory would then count as a success.
- name: Check the inventory
  hosts: localhost
  gather_facts: false
  tasks:
  - name: Require the list of VMs
    ansible.builtin.assert:
      that: "'ciao_vms' in groups"
      fail_msg: The VMs were not listed; pass -i inventory.py, and check `ciao list instances`.
      quiet: true

- name: Configure the web servers
  hosts: label_role_web
  gather_facts: false # an active VM may still be booting
  tasks:
  - name: Wait for SSH
    ansible.builtin.wait_for_connection:
      connect_timeout: 60
      timeout: 600

  - name: Write the message of the day
    become: true
    ansible.builtin.copy:
      dest: /etc/motd
      mode: "0644"
      content: |
        {{ inventory_hostname }} is managed by Ansible.
        {% for label in ciao_labels %}
        {{ label.key }}: {{ label.value }}
        {% endfor %}
